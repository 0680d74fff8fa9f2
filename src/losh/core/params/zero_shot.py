"""The section zero_shot."""

from typing import Annotated, Literal

from pydantic import Field

from losh.core.params.section import Fraction, Section

ChoiceRule = Literal["long_short", "best", "union", "long", "short", "no_text"]
"""The values of evaluate.candidates."""
NEVER_ABSENT = -1000
Sam2Side = Annotated[int, Field(ge=64, le=2048, multiple_of=32)]
FOR_OWN_VIDEO = {"chooser": "embedded", "precision": "auto", "cuts": True}
"""What null means outside the stages."""
UNLESS_TUNED = {"quality": "auto", "sam2_track_side": 320}
"""The same, if the keys of `TUNING` have their defaults."""
TUNING = {"sam2_side", "sam2_track_side", "sam2_memory", "sam2_step"}


class ZeroShotParams(Section):
    """Stage find_candidates: zero-shot models named by train.start_from.

    Weights are named by the hub's owner/name, owner/name@revision, or a folder.
    """

    prompt: Literal["long", "short"] = "short"
    """Expression that prompts the detector: long or short."""
    clipseg: str = "CIDAS/clipseg-rd64-refined@999e0328d9e10b484360c477313983f9afdd7050"
    """Weights of CLIPSeg."""
    detector: str = "IDEA-Research/grounding-dino-tiny@a2bb814dd30d776dcf7e30523b00659f4f141c71"
    """Weights of GroundingDINO. It finds the objects of grounded_sam2, and picks the one that a
    long expression means."""
    sam2: str = "facebook/sam2.1-hiera-tiny@de431c4043854a71d8101e17995dfe596bf101a5"
    """Weights of SAM 2."""
    sam3: str = "facebook/sam3@3c879f39826c281e95690f02c7821c4de09afae7"
    """Weights of SAM 3. Its licence must be accepted on the hub."""
    sampled_frames: int = Field(default=8, ge=1, le=1000)
    """Number of frames per video that GroundingDINO searches."""
    threshold: Fraction = 0.3
    """Score threshold of a detected box, and of a pixel with clipseg."""
    max_objects: int = Field(default=10, ge=1, le=1000)
    """Maximum number of objects per prompt. losh_sam2 allows this many for every five key
    frames."""
    quality: Literal["fast", "best", "auto"] | None = None
    """fast (the sam2_ settings below), best (SAM 2 at 1024 px in every frame) or auto (best on
    CUDA). null: fast in the stages; auto in losh predict unless a sam2_ key is changed."""
    precision: Literal["fp32", "bf16", "auto"] | None = None
    """Precision of the zero-shot models. auto: bf16 on a GPU that has it, fp32 on every CPU. null:
    fp32 in the stages, auto in losh predict."""
    cuts: bool | None = None
    """Detect scene cuts, and re-identify objects by colour after a cut or an absence. Also keeps
    tracked objects apart. For losh_sam2, boxes and points. null: false in the stages, true in losh
    predict."""
    sam2_side: Sam2Side | None = None
    """SAM 2's input side in px; null: 448, or 1024 for grounded_sam2."""
    sam2_track_side: Sam2Side | None = None
    """SAM 2's input side in px while it tracks objects that do not touch. Also tightens its crop.
    null: off in the stages; 320 in losh predict unless a sam2_ key is changed."""
    sam2_memory: Annotated[int, Field(ge=1, le=6)] | None = None
    """Recent frames that SAM 2 attends to; null: 2, for grounded_sam2 6."""
    sam2_step: int = Field(default=4, ge=1, le=16)
    """Run SAM 2 on at least every Nth frame, unless nothing moves; optical flow fills the gaps. For
    losh_sam2 and refinement."""
    class_detector: str = "facebook/detr-resnet-50@1d5f47bd3bdd2c4bbfa585418ffe6da5028b4c0b"
    """losh_sam2: weights of the object detector. Any of transformers will do."""
    phrase_detector: str = "google/owlvit-base-patch32@cbc355fb364588351c5d51c7f74465e8e7ec6f72"
    """losh_sam2: weights of OWL-ViT. It finds subjects outside the detector's classes."""
    matcher: str = "google/siglip-base-patch16-224@7fd15f0689c79d79e38b1c2e2e2370a7bf2761ed"
    """losh_sam2: weights of SigLIP. It compares regions with the expressions."""
    chooser: str | None = None
    """losh_sam2: embedded (our trained LoSh), a file of the recipe losh_objects, or rules. null:
    rules in the stages, embedded in losh predict."""
    key_frames: int = Field(default=5, ge=1, le=1000)
    """losh_sam2: minimum number of frames in which objects are detected."""
    detection_side: Annotated[int, Field(ge=64, le=2048)] | None = None
    """losh_sam2: short side in px of the detector's input. null: the frame's, kept within 320 to
    480."""
    least_prominence: Fraction = 0.0
    """losh_sam2: skip a box whose area x score^4 is below this share of the top box's."""
    close_ups: bool = False
    """losh_sam2: give SAM 2 a mosaic of four cropped boxes instead of the frame; faster for few
    boxes."""
    absent_below: float = Field(default=-12.0, ge=NEVER_ABSENT, le=1000)
    """losh_sam2: return no mask if the object's presence score, in log odds, is below this. Lower
    it to refuse fewer sentences. -1000: never refuse."""
    track_all: bool = False
    """losh_sam2: track all candidates, not only the chosen ones. union and evaluate.chooser need
    this."""
    aliases: dict[str, str] | None = None
    """With train.fallback: synonyms of trained subjects, as in {vocal cord: vocal fold}."""
    fixed_camera: bool = False
    """With train.fallback: measure motion in the frame, not against the background. Set it for a
    conveyor belt or flowing water."""

    def for_own_video(self) -> "ZeroShotParams":
        """Return a copy in which each null has the value that it has in `losh predict`."""
        is_tuned = self.model_dump(include=TUNING, exclude_defaults=True)
        defaults = FOR_OWN_VIDEO | ({} if is_tuned else UNLESS_TUNED)
        return self.model_copy(
            update={key: value for key, value in defaults.items() if getattr(self, key) is None}
        )
