"""The short texts of training samples: which of them our filter skips, and how many are left."""

from dataclasses import replace
from functools import cache
from pathlib import Path

from losh.core.media.stores import FrameStore
from losh.data.clips.samples import Sample
from losh.short_text.matching import also_fits, content_words

SHORTENED = "shortened_samples"
"""The key of `shortened_share` in metrics/train.json, and its column of the ablation."""
FEW = 0.05
"""Below this share, short texts can hardly change a training."""


def with_filter(samples: list[Sample], root: Path) -> list[Sample]:
    """Add to each sample's `alike` the objects of its video that its short text `also_fits`.

    This is for `ambiguous_short: skip` alone. There a false match costs one short text, but under
    `union` it would put a wrong object into the target.
    """
    stores, fits = _stores(samples, root), cache(also_fits)
    named: dict[tuple[str, str], set[tuple[str, str]]] = {}
    for one in samples:
        # A group, such as "the ball and the box", is no rival of its members.
        if one.instance not in stores[one.dataset].videos[one.video].get("unions", {}):
            named.setdefault((one.dataset, one.video), set()).add((one.instance, one.short))

    def widened(one: Sample) -> Sample:
        texts = named.get((one.dataset, one.video), ())
        others = {name for name, short in texts if name != one.instance and fits(one.short, short)}
        return replace(one, alike=tuple(sorted({*one.alike, *others}))) if others else one

    return [*map(widened, samples)]


def shortened_share(samples: list[Sample], skips: bool, root: Path) -> float:
    """Return the share of samples whose short text has other words than their sentence.

    With `skips`, a text does not count where the window shows another object that it fits.
    """
    stores, words = _stores(samples, root), cache(content_words)

    def is_skipped(one: Sample) -> bool:
        visible = stores[one.dataset].videos[one.video]["instances"]
        shown = (visible.get(str(one.window[position]), ()) for position in one.annotated)
        return skips and any(name in names for names in shown for name in one.alike)

    used = [words(one.short) != words(one.long) and not is_skipped(one) for one in samples]
    return sum(used) / len(used)


def few_short_texts(share: float) -> str:
    """Say what a `shortened_share` below FEW means."""
    return (
        f"short texts change only {share:.1%} of the training samples, so they can hardly gain "
        "anything. The other sentences are short already, or their short text fits several objects"
    )


def _stores(samples: list[Sample], root: Path) -> dict[str, FrameStore]:
    return {name: FrameStore(root / "frames" / name) for name in {s.dataset for s in samples}}
