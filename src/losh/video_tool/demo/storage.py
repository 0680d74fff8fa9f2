"""The demo's files on the server: they stay while their visitor works, and then expire."""

import os
import shutil
import tempfile
import threading
import time
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path


class Storage:
    """A folder of results, of which a thread deletes those that were not used for `max_age` s.

    Gradio deletes uploads by the same rule, their modification time, every `period` seconds.

    Args:
        example: the clip that is no upload, and is never touched.
    """

    def __init__(self, results: Path, max_age: int, example: Path) -> None:
        self.results, self.max_age, self.example = results, max_age, example
        self.period = max(1, max_age // 12)
        results.mkdir(parents=True, exist_ok=True)
        threading.Thread(target=self._delete_expired, daemon=True).start()

    def new_folder(self) -> Path:
        """Make a folder for one result."""
        return Path(tempfile.mkdtemp(dir=self.results))

    def keep(self, paths: Iterable[Path]) -> None:
        """Count the age of uploads and of folders of results from now."""
        for path in {*paths} - {self.example}:
            with suppress(FileNotFoundError):
                os.utime(path)

    def _delete_expired(self) -> None:
        while self.results.exists():
            with suppress(FileNotFoundError):  # the command is ending
                for folder in self.results.iterdir():
                    if time.time() - folder.stat().st_mtime > self.max_age:
                        shutil.rmtree(folder, ignore_errors=True)
            time.sleep(self.period)
