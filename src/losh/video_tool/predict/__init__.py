"""The user's own clips: read them, mask what sentences refer to, write videos and labels.

It imports `inference` and the folders below that. Nothing here decides a stage's output.
"""
