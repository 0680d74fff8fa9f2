"""Stage compute_features: run the frozen encoders once."""
