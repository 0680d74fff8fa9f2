"""Adapters for what users wrote or stored with earlier releases (docs/reference/upgrading.md).

It stands apart from the layers, and may import any folder.
"""
