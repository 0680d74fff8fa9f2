"""Frames, masks and flow fields as arrays: decoding, resizing, windows, drawing."""
