"""MovingShapes: a generator of short clips of moving shapes, with expressions, masks and flow.

It writes A2D-Sentences' layout. `scene` draws a random scene, `language` describes its objects,
`truth` decides which object an expression refers to, `render` draws frames, masks and flow,
`generate` writes the dataset.
"""
