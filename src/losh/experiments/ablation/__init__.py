"""The ablation of the method's parts: rows as DVC experiments, tables and a picture."""
