"""How things run: files, the machine and processes."""
