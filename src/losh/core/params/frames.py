"""The section frames."""

from typing import Literal

from pydantic import Field

from losh.core.params.section import JpegQuality, OnError, Section, Side


class FramesParams(Section):
    """How videos are stored."""

    window: int = Field(ge=1, le=64)
    """Frames that the visual encoder sees at once. The decoder gets the annotated ones, often one.
    Published: 10"""
    short_side: Side | None
    """Shrink decoded frames to this short side in px; null keeps their size. Published JPEGs are
    never resized."""
    jpeg_quality: JpegQuality
    """JPEG quality of decoded frames, or lossless. lossless stores PNGs, which are about five times
    larger. Published: lossless"""
    keep: Literal["windows", "all"] = "windows"
    """Training frames to store: windows (those near an annotation) or all. Sparse clips need
    all."""
    on_error: OnError
    """Stop at an unreadable video or mask, or skip it. The index lists those that were skipped."""
