"""Our light base pipeline on frozen encoders."""
