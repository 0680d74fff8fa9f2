"""Readers: each dataset in its own layout, behind one interface (losh.data.datasets.reader)."""
