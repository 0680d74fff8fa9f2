"""The earlier place of `losh.short_text.wording`."""

from losh.short_text.wording import *  # noqa: F403
