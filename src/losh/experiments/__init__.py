"""Read and compare DVC's experiments: `losh compare`, `losh report` and `losh ablation`."""
