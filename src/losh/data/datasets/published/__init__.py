"""The published datasets, one module each, named as `kind` in params.yaml."""
