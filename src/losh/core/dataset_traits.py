"""What the stages need to know of a kind of dataset, besides its protocol.

These follow from the kind alone, so stored data need no record of them. They are not in the
readers' modules, because an edit of a reader must repeat no training.
"""

from dataclasses import dataclass


@dataclass(frozen=True)
class DatasetTraits:
    """The defaults are those of a published dataset."""

    is_benchmark: bool = True
    """Whether a publication fixes its protocol, its scorer and the names of its masks' files."""
    may_be_absent: bool = False
    """Whether a sentence also counts in frames that lack its object, where no mask is right."""
    is_edited: bool = False
    """Whether its videos change one by one, so that no result of one may depend on another."""
    has_own_labels: bool = False
    """Whether the user names its objects and sets, and says which model made a mask."""
    validates_on_valid: bool = False
    """Whether its split `valid` chooses the epoch of a training."""
    is_in_one_place: bool = False
    """Whether all its parts lie in one folder, so that none is looked for elsewhere."""


_OWN_FOLDER = DatasetTraits(
    is_benchmark=False,
    may_be_absent=True,
    is_edited=True,
    has_own_labels=True,
    validates_on_valid=True,
    is_in_one_place=True,
)


def traits_of(kind: str | None) -> DatasetTraits:
    """Return the traits of a `kind` of params.yaml, or of a stored index."""
    return _OWN_FOLDER if kind == "folder" else DatasetTraits()
