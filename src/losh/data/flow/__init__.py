"""Stage compute_flow: optical flow by RAFT, for training with LoSh's consistency loss."""
