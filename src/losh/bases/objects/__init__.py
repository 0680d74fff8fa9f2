"""How LoSh over objects (`losh.chooser`) is trained: examples, generated sentences, losses."""
