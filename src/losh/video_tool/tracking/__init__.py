"""Track objects through a video from their prompts, with SAM 2 and optical flow."""
