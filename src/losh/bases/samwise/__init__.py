"""SAMWISE (arXiv 2411.17646): adapters between a frozen SAM 2 and a frozen RoBERTa."""
