"""Word lists and rules by which zero-shot models read nouns, classes, places and negations."""
