"""LoSh itself (`losh`), visual encoders (`backbones`) and the networks of others (`pretrained`).

It imports `short_text` and `core`.
"""
