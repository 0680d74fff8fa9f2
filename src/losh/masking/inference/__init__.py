"""A model without gradients: windows and whole videos to masks, and how well masks overlap."""
