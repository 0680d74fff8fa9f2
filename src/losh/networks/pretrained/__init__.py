"""Networks that others trained, and the one loader of their weights."""
