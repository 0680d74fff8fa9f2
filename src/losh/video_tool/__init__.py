"""The video tool: `losh predict`, the demo, zero-shot models, and training on a user's own clips.

It is no part of the paper's method, and imports the workflow. The workflow reaches it through
`losh.model_kinds`, where parameters or a model file ask for it.
"""
