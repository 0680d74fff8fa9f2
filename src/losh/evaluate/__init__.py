"""Score a model on a dataset by its published protocol, and show the scores in a `report`.

It imports `train` and the folders below that.
"""
