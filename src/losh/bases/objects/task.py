"""Gives `model.base: objects` the chooser's training."""

from losh.video_tool.chooser.task import Training as Training
