"""A process's place among those that share some work. One that is alone needs no torch."""

import secrets
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from losh.errors import UserError

if TYPE_CHECKING:
    import torch


@dataclass(frozen=True)
class Rank:
    """A process that works alone; `distributed.Processes` is one of several."""

    rank: int = 0
    world: int = 1
    device: "torch.device | None" = None
    """None: it is picked when a network is loaded."""

    @property
    def is_main(self) -> bool:
        """True for the process that shows progress and writes files."""
        return self.rank == 0

    @property
    def share(self) -> slice:
        """This process's part of a list."""
        return slice(self.rank, None, self.world)

    def gather(self, value: object) -> list:
        """Return the value of every process, in rank order."""
        return [value]

    def wait(self) -> None:
        """Wait until all processes are here."""


def require_shared_folder(folder: Path, processes: Rank) -> None:
    """Make `folder`, and check that all processes see the same one.

    Raises:
        UserError: on all of them: they name different folders, or a machine has a disk of its own.
    """
    folder.mkdir(parents=True, exist_ok=True)
    if processes.world == 1:
        return
    if len(set(processes.gather(folder.name))) > 1:
        raise UserError(
            "the processes read different code, parameters or data",
            "Give all machines the same copy of the repository",
        )
    # A new name each time: network file systems remember missing files.
    token = folder / f".shared-{processes.gather(secrets.token_hex(8))[0]}"
    if processes.is_main:
        token.touch()
    processes.wait()
    is_shared = all(processes.gather(token.exists()))
    if processes.is_main:
        token.unlink()
    if not is_shared:
        raise UserError(
            f"the machines do not share {folder}",
            "Keep the repository on a disk that all of them see, under the same path",
        )
