"""The tool's parts of the workflow, which `plugin.toml` names.

Each module has the name of its stage. Change tracking finds it by that name.
"""
