"""Read what earlier releases stored: params.yaml, recipes, model files and unpacked datasets.

It imports nothing else of the package. `losh upgrade` keeps the migrations that do.
"""
