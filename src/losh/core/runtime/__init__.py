"""How things run: files, the machine, processes, a stage's entry point."""
