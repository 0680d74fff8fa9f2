"""How things run: files, machine, processes, resuming.

Stages watch the files here unless `code.HARMLESS` names them.
"""
