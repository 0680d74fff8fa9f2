"""Names that `losh.runtime.stage` had in earlier releases."""

import sys
from typing import Any

from losh.core.runtime.stage import stage_digest


def warn_if_changed(digest: str, stage: str, **sections: Any) -> None:
    """Warn if the code was edited while the stage ran; for scripts that do not use `run_stage`.

    Args:
        digest: `stage_digest` when the stage began.
        stage, sections: as for `stage_digest`.
    """
    if stage_digest(stage, **sections) != digest:
        print(
            "warning: the code changed while this stage ran, and DVC records the new code as if "
            "it had been used. Run the stage again with `dvc repro -f` to be sure.",
            file=sys.stderr,
        )
