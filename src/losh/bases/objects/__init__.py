"""The base that trains the video tool's chooser. Its code is `losh.video_tool.chooser`."""
