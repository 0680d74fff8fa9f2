"""The pieces of a training for a loop of your own, which `import losh` offers.

docs/reference/python.md is their reference. They call the code of the stages.
"""
