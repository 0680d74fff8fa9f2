"""LoSh over objects: a small network that reads a sentence and chooses among candidates.

`losh.bases.objects` trains it, and losh_sam2 chooses by it.
"""
