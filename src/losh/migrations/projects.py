"""What `losh init` of earlier releases wrote, and an upgrade must not take for the user's own."""

import re

RETIRED_PATTERNS = {"/checkpoints/", "/data/*", "scratch/", "/scratch/", "*.egg-info/"}
"""Lines of .gitignore and .dvcignore, which hide files from `dvc add`."""
_RETIRED_DEPS = re.compile(r"data/(inputs|code)/|data/raw/\$\{key\}/")
_LISTED_ZERO_SHOT = ("find_candidates", "train_data", "evaluate", "report")
"""Stages whose params had that section up to 0.11.0."""


def was_listed(stage: str, item: object) -> bool:
    """Whether an earlier dvc.yaml had an item among a stage's deps or params."""
    is_section = item == "zero_shot" and stage in _LISTED_ZERO_SHOT
    return is_section or bool(_RETIRED_DEPS.match(str(item)))
