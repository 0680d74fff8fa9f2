"""The tool's parts of the workflow, which `losh.model_kinds` names.

Each module has the name of its stage. Change tracking finds it by that name.
"""
