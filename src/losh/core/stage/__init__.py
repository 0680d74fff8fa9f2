"""A stage's own process: its start, its entry point, and its hints after an error."""
