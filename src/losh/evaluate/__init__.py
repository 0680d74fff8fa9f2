"""Score masks by a dataset's published protocol. Nothing here imports a network.

`evaluation` calls `losh.inference.predict` for a model's masks, and then `score`. There,
`protocols` chooses the samples, and `annotated_frames` or `videos` scores the masks of a
`MaskSource`: those that were kept, or another method's (`given_masks`).
"""
