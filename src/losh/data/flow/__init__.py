"""Stage compute_flow: optical flow, for training with LoSh's consistency loss."""
