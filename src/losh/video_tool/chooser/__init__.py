"""The chooser: a small LoSh that reads a sentence and chooses among candidate objects.

Here lie its network, inputs, cached scenes and training. losh_sam2 chooses by it, and
`model.base: objects` trains it.
"""
