"""The video tool: `losh predict`, the demo, zero-shot models, and training on a user's own clips.

It is no part of the paper's method, and imports the workflow. The workflow knows of it only what
`plugin.toml` says.
"""
