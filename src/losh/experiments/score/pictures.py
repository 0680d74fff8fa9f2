"""The files of `losh score --pictures`."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from losh.core.media.stores import FrameStore
from losh.core.runtime.files import atomic_write, exists, is_dir, quoted
from losh.core.runtime.manifests import write_manifest
from losh.errors import UserError
from losh.experiments.side_by_side import Masks, SideBySide
from losh.experiments.table.comparison import Comparison


@dataclass
class Pictures:
    """Collects the figures of all datasets, so that a refusal leaves no file.

    Raises:
        UserError: `show` has no folder to go to, or a file is in the folder's place.
    """

    folder: Path | None
    show: Sequence[str]
    datasets: list[SideBySide] = field(default_factory=list)
    files: dict[Path, bytes] = field(default_factory=dict)

    def __post_init__(self) -> None:
        if self.show and not self.folder:
            raise UserError("--show chooses pictures", "Name their folder by --pictures")
        if self.folder and exists(self.folder) and not is_dir(self.folder):
            raise UserError(f"{self.folder} is a file", "Give --pictures a folder")

    def add(self, one: Comparison, store: FrameStore, masks: Mapping[str, Masks]) -> None:
        """Draw the sentences of `show`, or else the extremes of a deciding split."""
        if not (self.folder and (self.show or one.decides)):
            return
        tables = [run.seeds[0].samples for run in one.runs]
        both = SideBySide(store, [table for table in tables if table is not None])
        masks = {
            x.label + f", seed {x.record.seed}" * bool(x.joined): masks[x.label] for x in one.runs
        }
        self.datasets.append(both)
        if self.show:
            chosen = [("shown", x) for name in self.show for x in both.named(name)]
        else:
            differing = [y for x in both.differing() if (y := both.where_apart(x, masks))]
            seen = {both.names.expression(x.row) for x in differing}
            worst = (x for x in both.worst() if both.names.expression(x.row) not in seen)
            chosen = [("differ", x) for x in differing] + [("worst", x) for x in worst]
        for kind, shown in chosen:
            picture = both.draw(shown, masks)
            stem = "-".join([kind, one.dataset, *map(quoted, picture.name.rsplit("/", 2))])
            for form in ("png", "pdf"):
                self.files[self.folder / f"{stem}.{form}"] = picture.encoded(form)

    def write(self) -> None:
        """Write each figure as PNG and PDF."""
        for path, data in self.files.items():
            with atomic_write(path) as part:
                part.write_bytes(data)
            write_manifest(path)
