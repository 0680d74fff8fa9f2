"""Reading sentences: the short expression, which names only the subject, and places and motion.

It imports `core`.
"""
