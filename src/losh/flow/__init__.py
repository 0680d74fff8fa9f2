"""Stage compute_flow: optical flow by RAFT, for training with LoSh's consistency loss."""

from losh.legacy.imports import moved_names

__getattr__ = moved_names(__name__)
