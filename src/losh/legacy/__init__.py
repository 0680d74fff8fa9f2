"""Adapters for what users wrote or stored with earlier releases (docs/upgrading.md).

It stands apart from the layers, and may import any folder.
"""
