"""How much of a published dataset a run needs: one without training reads only what it scores."""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Literal, get_args

from losh.core.params import PairsParams, Params, PublishedParams
from losh.data.datasets.discovery import Discovery
from losh.data.datasets.sources import is_assembled, unpacked_folder
from losh.data.download.assemble import is_unpacked
from losh.data.download.versions import Version, can_be_fetched, files_of, survey_of
from losh.errors import UserError

Scope = Literal["none", "scored", "all"]
"""The splits that download prepares; each holds the one before."""
_SCOPES = get_args(Scope)
SPLITS = "splits"
"""The key of a `Scope` in data/inputs/sources/<name>.json; without it, all."""


def needed_scope(name: str, params: Params) -> Scope:
    """Return the splits of a dataset that a run reads.

    A recipe's training dataset need not be there if nothing is trained and another one is scored.
    """
    is_published = isinstance(params.datasets[name], PublishedParams | PairsParams)
    if params.train.epochs or params.caches_scenes or not is_published:
        return "all"
    unscored = {one for one in params.train.datasets if _has_nothing_to_score(one, params)}
    return "none" if name in unscored and params.datasets.keys() - unscored else "scored"


def with_scope(version: Version, scope: Scope) -> Version:
    """Return the version of a dataset's files, as a download of these splits has it."""
    digests = {key: digest for key, digest in version.items() if key != SPLITS}
    return digests if scope == "all" else digests | {SPLITS: scope}


def covers(version: Version, scope: Scope) -> bool:
    """Whether the download of this version has at least these splits."""
    return _SCOPES.index(version.get(SPLITS, "all")) >= _SCOPES.index(scope)


def _has_nothing_to_score(name: str, params: Params) -> bool:
    """Whether a dataset is neither here nor fetched by download, or only its split train is."""
    dataset = params.datasets[name]
    if not isinstance(dataset, PublishedParams | PairsParams):
        return False
    try:
        found = survey_of(name, dataset)
    except UserError:  # download names the place
        return False
    if found is None:
        owner = files_of(name, dataset)[0]
        return not (is_assembled(unpacked_folder(owner)) or can_be_fetched(name, dataset))
    groups = [group for group in found.reader.layout.groups if {*group} <= found.parts()]
    return found.is_known and bool(groups) and all(map(is_of_training, groups))


def is_of_training(parts: Sequence[str]) -> bool:
    """Whether these parts of a layout all belong to the split train."""
    return bool(parts) and all(part.startswith("train_") for part in parts)


def without_packed_training(found: Discovery, folder: Path) -> Discovery:
    """Leave a source's split train out, if archives of it would have to be unpacked into `folder`.

    What is unpacked stays linked, since a training may be reading it.
    """
    spared = [x for x in found.archives if is_of_training([found.paths[path] for path in x.holds])]
    others = [archive for archive in found.archives if archive not in spared]
    # Without any archive, later stages would look for the links that are then not made.
    if not others or all(is_unpacked(archive.path, found.source, folder) for archive in spared):
        return found
    loose = [one for one in found.loose if not is_of_training([found.paths[one[0]]])]
    return replace(found, loose=loose, archives=others, rivals=[])
