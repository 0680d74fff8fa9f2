"""Adapters for what users wrote or stored with earlier releases (docs/upgrading.md)."""
