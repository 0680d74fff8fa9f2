"""Score a model on a dataset by its published protocol, in two steps.

1. Masks, without a look at the truth: `predicting` runs a model, and `given_masks` reads files.
2. Scores: `protocols` chooses the samples, and `annotated_frames` or `videos` scores their masks.

Step 2 asks a `MaskSource` of step 1 for those videos and batches whose scores are not kept.
`evaluation` joins the two. It imports `train` and the folders below that.
"""
