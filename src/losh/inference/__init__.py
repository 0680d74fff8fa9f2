"""Run a trained network without gradients: windows or whole videos in, masks out.

It imports `bases` and the folders below that. `segmenter` is the interface of all models.
"""
