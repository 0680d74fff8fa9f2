"""The section short_text."""

from losh.core.params.section import OnError, Section
from losh.core.params.short_text_modes import Mode


class ShortTextParams(Section):
    """How the short expression is derived from the long one."""

    mode: Mode
    """What the short expression keeps. subject: the subject and its appearance;
    subject_with_position: also its position. Published: subject_with_position"""
    prefer_published: bool
    """Use the annotation's own short text where the dataset has one."""
    overrides: str | None
    """CSV with columns long,short that overrides the rule; null: none."""
    on_error: OnError
    """Stop at an empty expression, or skip it."""
