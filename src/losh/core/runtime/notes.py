"""Keep a note from being printed by one stage after another."""

import os


def follows_check() -> bool:
    """Whether DVC runs this process after the stage check, which has printed what it can see."""
    return os.environ.get("DVC_STAGE", "check") != "check"
