"""What a project's training will cost on this machine: the second part of `losh doctor --gpu`."""
