"""From a video and a sentence to masks: by a trained network, or by proposing, choosing, tracking.

It imports `bases` and the folders below that. `segmenters` is the interface of all models.
"""
