"""Stage compute_features for the base `objects`: detections and their embeddings."""
