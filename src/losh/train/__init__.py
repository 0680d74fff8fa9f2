"""Stage train, on one CPU, one GPU or many, exact after any interruption; and cached `features`.

It imports `inference` and the folders below that.
"""
