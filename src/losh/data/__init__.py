"""Datasets, from their download to frames, optical flow and batches of clips.

It imports `networks` and the folders below that.
"""
