"""The base that trains the video tool's chooser. The tool brings its training."""
