"""The stage check: all that can be refused, fetched or written down before a run.

`check.py` calls the other modules.
"""
