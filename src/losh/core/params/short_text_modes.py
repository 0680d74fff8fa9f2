"""The values of short_text.mode, apart from its section: the video tool needs only these."""

from typing import Literal

Mode = Literal["subject", "subject_with_position"]
