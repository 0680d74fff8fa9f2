"""LoSh and its losses, the text encoder, model files, and layers that base pipelines share."""
