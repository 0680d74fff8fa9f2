"""The section flow."""

from pathlib import Path
from typing import Self

from pydantic import Field, model_validator

from losh.core.params.section import BatchSize, Conflict, OnError, Section

FLOW_CHECKPOINTS = {
    "raft_small": ("embedded", "things"),
    "raft": ("chairs", "things", "sintel", "kitti"),
}
"""RAFT's network -> the names of its checkpoints: ours and ptlflow's."""
WITHOUT_WEIGHTS = ("dis", "farneback")
"""The methods that do not read `checkpoint`."""


def is_checkpoint_name(checkpoint: str) -> bool:
    """Whether `flow.checkpoint` is a bare word, which is a name even if a file has it too."""
    path = Path(checkpoint)
    return not path.suffix and len(path.parts) <= 1


class FlowParams(Section):
    """How optical flow is computed."""

    model: str = Field(min_length=1)
    """Method: raft_small, raft, dis, farneback, or another network of ptlflow by its name."""
    checkpoint: str
    """embedded (our RAFT-small), a ptlflow checkpoint name (things, sintel, kitti), or a path. dis
    and farneback have no weights."""
    short_side: int = Field(ge=64, le=1080)
    """Short side in px at which the method runs; smaller frames are enlarged."""
    iterations: int = Field(ge=1, le=64)
    """RAFT's refinement steps. Other networks keep ptlflow's settings."""
    stored_stride: int = Field(ge=1, le=8)
    """Flow is stored at 1/stride of the size at which the method runs."""
    batch_size: BatchSize
    """Frame pairs per batch. On a GPU, RAFT takes as many as fill it instead."""
    on_error: OnError
    """Stop at a flow field that holds NaN, or skip it."""
    neighbours: int = Field(default=1, ge=1, le=16)
    """Frames on each side of an annotated one that the consistency loss compares with it. At most
    half of frames.window."""

    @property
    def has_weights(self) -> bool:
        """Whether the method reads `checkpoint`."""
        return self.model not in WITHOUT_WEIGHTS

    @model_validator(mode="after")
    def the_model_has_the_checkpoint(self) -> Self:
        # Only ptlflow knows its other networks, and it takes seconds to import: `check` asks it.
        known = FLOW_CHECKPOINTS.get(self.model)
        if known and is_checkpoint_name(self.checkpoint) and self.checkpoint not in known:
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
