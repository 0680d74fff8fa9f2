"""The commands `losh predict`, `losh import-masks` and `losh flow`."""
