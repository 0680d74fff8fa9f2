"""Import and export of the checkpoints that the published codes wrote."""
