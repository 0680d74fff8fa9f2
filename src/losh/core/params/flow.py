"""The section flow."""

from __future__ import annotations

import re
from typing import Literal

from pydantic import Field, model_validator

from losh.core.params.section import BatchSize, Conflict, OnError, Section

FLOW_CHECKPOINTS = {
    "raft_small": ("embedded", "things"),
    "raft": ("chairs", "things", "sintel", "kitti"),
}
"""RAFT's network -> the names of its checkpoints: ours and ptlflow's."""


class FlowParams(Section):
    """How RAFT computes optical flow."""

    model: Literal["raft_small", "raft"]
    """Network: raft_small or raft."""
    checkpoint: str
    """embedded (our RAFT-small), a ptlflow checkpoint name (things, sintel, kitti), or a path."""
    short_side: int = Field(ge=64, le=1080)
    """Short side in px at which RAFT runs; smaller frames are enlarged."""
    iterations: int = Field(ge=1, le=64)
    """RAFT's refinement steps."""
    stored_stride: int = Field(ge=1, le=8)
    """Flow is stored at 1/stride of the size at which RAFT runs."""
    batch_size: BatchSize
    """Frame pairs per batch."""
    on_error: OnError
    """Stop at a flow field that holds NaN, or skip it."""
    neighbours: int = Field(default=1, ge=1, le=16)
    """Frames on each side of an annotated one that the consistency loss compares with it. At most
    half of frames.window."""

    @model_validator(mode="after")
    def the_model_has_the_checkpoint(self) -> FlowParams:
        known = FLOW_CHECKPOINTS[self.model]
        is_name = not re.search(r"[./\\]", self.checkpoint)
        if is_name and self.checkpoint not in known:
            raise Conflict(
                f"checkpoint must be {', '.join(known)} or a path with {self.model}",
                {"checkpoint": "things"},
                *(
                    {"model": name}
                    for name, own in FLOW_CHECKPOINTS.items()
                    if self.checkpoint in own
                ),
            )
        return self
