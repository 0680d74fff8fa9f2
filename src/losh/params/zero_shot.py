"""The section zero_shot."""

from typing import Literal

from pydantic import Field

from losh.params.section import Fraction, Section


class ZeroShotParams(Section):
    """Stage find_candidates: zero-shot models (train.start_from: clipseg, grounded_sam2, sam3).

    Weights are named by the hub's owner/name, owner/name@revision, or a folder.
    """

    prompt: Literal["long", "short"] = "short"
    """Expression by which objects are looked for; evaluate.candidates chooses among them."""
    clipseg: str = "CIDAS/clipseg-rd64-refined@999e0328d9e10b484360c477313983f9afdd7050"
    """Weights of CLIPSeg. Hub name, name@revision or folder."""
    detector: str = "IDEA-Research/grounding-dino-tiny@a2bb814dd30d776dcf7e30523b00659f4f141c71"
    """Weights of GroundingDINO: it finds the objects of grounded_sam2, and says which one a long
    expression means."""
    sam2: str = "facebook/sam2.1-hiera-tiny@de431c4043854a71d8101e17995dfe596bf101a5"
    """Weights of SAM 2, which follows them."""
    sam3: str = "facebook/sam3@3c879f39826c281e95690f02c7821c4de09afae7"
    """Weights of SAM 3; its licence must be accepted on the hub."""
    sampled_frames: int = Field(default=8, ge=1, le=1000)
    """Frames of a video in which GroundingDINO looks."""
    threshold: Fraction = 0.3
    """Score above which a box is an object, and with clipseg a pixel belongs to it."""
    max_objects: int = Field(default=10, ge=1, le=1000)
    """Largest number of objects per prompt."""
