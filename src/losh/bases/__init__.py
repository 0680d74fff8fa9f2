"""The base pipelines that LoSh wraps, one folder each, found by their folder's name.

A pipeline's folder has `parameters.py` (class `Parameters`: its section of params.yaml),
`network.py` (class `Pipeline`) and any other modules that it needs.
A base that reads no frames has `task.py` (class `Training`), and needs no `Pipeline`.
"""
