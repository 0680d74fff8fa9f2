"""The table and the verdict of `losh compare`, `losh score` and `losh ablation show`."""
