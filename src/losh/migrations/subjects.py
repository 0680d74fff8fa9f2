"""Find subjects in model files whose release named them otherwise than today's grammar."""

from collections.abc import Collection, Sequence


def named_by_nouns(nouns: Sequence[str], known: Collection[str]) -> list[str]:
    """Return the subject, if any, whose name is a sentence's target nouns, as up to 0.5.0."""
    return [name for name in [" and ".join(nouns)] if name in known]


def nameless_region(name: str, regions: Collection[str], known: Collection[str]) -> list[str]:
    """Return the subject "thing", if any, that "the leftmost part" trained up to 0.6.0."""
    return ["thing"] if name in regions and name not in known and "thing" in known else []
