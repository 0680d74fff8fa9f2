"""Flip a question horizontally, as augmentation in training and at test time."""

from losh.short_text.sides import mirror_words
from losh.video_tool.chooser.inputs import Question, read


def flip_question(question: Question) -> None:
    """Flip the objects and the texts in place, unless they may name a place by the clock."""
    if "clock" in question.long or any(word.isdigit() for word in read(question.long).words):
        return
    question.long, question.short = mirror_words(question.long), mirror_words(question.short)
    for one in question.objects:
        left, top, right, bottom = one.box
        one.box = 1 - right, top, 1 - left, bottom
        one.motion = one.motion._replace(direction=-one.motion.direction, across=-one.motion.across)
