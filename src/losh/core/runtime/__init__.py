"""How things run: files, machine, processes, resuming.

DVC watches only the files here that can change a result; dvc.yaml names them.
"""
