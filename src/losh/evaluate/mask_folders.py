"""Find each expression's folder among given masks: by sentence, by object, or else by number."""

import re
from collections import Counter
from typing import Any

import pandas as pd

from losh.core.dataset_traits import traits_of
from losh.core.media.decoding import NOTHING, natural
from losh.core.runtime.limits import excerpt
from losh.core.tables import tidy
from losh.data.datasets.folder import ALL, object_name
from losh.errors import UserError
from losh.evaluate.mask_files import MaskFiles, MaskNames
from losh.evaluate.mask_sentences import (
    match_sentences,
    match_without_signs,
    template_of,
    words_of,
)

DAVIS_SETS = ("annot1", "annot1_full_video", "annot2", "annot2_full_video")
"""In the order of ReferFormer's table of sentences, which later methods use too."""
_BY_OBJECT = "its folders are read as the objects of the column `object`"
_IN_ORDER = "its folders {}, ... are read as each video's sentences in order"
_WITHOUT_SIGNS = "folders serve sentences whose signs their names lack"
Key = tuple[str, str, str]
_Naming = dict[Key, tuple[str, ...]]


def expression_key(row: Any) -> Key:
    """Return what identifies the expression of a table's row or of a sample."""
    return row.video, row.expression_set, row.expression_id


def objects_of(video: dict[str, Any]) -> set[str]:
    """Return the objects that a video's labels show, given its row of the index."""
    return {name for names in video["instances"].values() for name in names} - {
        *video.get("unions", ())
    }


def members_of(row: Any, video: dict[str, Any]) -> list[str] | None:
    """Return the objects that an expression means; None: all that a method finds."""
    unions = video.get("unions", {})
    members = [] if row.instance == NOTHING else [*unions.get(row.instance, [row.instance])]
    # Where the labels show one object or none, the stored table has that in place of `all`.
    is_every = words_of(row.text)[:1] in [("all",), ("every",), ("each",)]
    is_all = (row.instance == ALL and ALL in unions) or (
        is_every and {*members} == objects_of(video)
    )
    return None if is_all else members


def folder_for(row: Any) -> str:
    """Return the folder that is named after a row's sentence."""
    return f"{row.video}/{re.sub(r'[/\\]', ' ', row.text)}"


class MaskFolders:
    """The folders that hold each expression's masks.

    Args:
        index: of the dataset's stored frames.
        table: all expressions of the videos that are judged, in the dataset's order.

    Attributes:
        rows: those of the table, by video.
        of: expression -> its folders; one, unless they are named by object.
        maps: a user's videos whose files lie in no further folder and name no sentence.
        numbered: a user's videos whose masks meet their sentences by mere numbers.
        named: those whose masks name their sentences.
        doubted: of `numbered`, those that have more or fewer folders than sentences.
        rivals: expression -> the other object that its folder's number may stand for.
        unread: the folders of no sentence, as messages name them.
        notes: where the folders are not read by the dataset's own names.

    Raises:
        UserError: a folder is left over, so the numbers of the others may mean something else.
    """

    def __init__(self, files: MaskFiles, index: dict[str, Any], table: pd.DataFrame) -> None:
        self._files, self._index, self._videos = files, index, index["videos"]
        self._is_own = traits_of(index["kind"]).has_own_labels
        self.rows: dict[str, list[Any]] = {}
        for row in table.itertuples():
            self.rows.setdefault(row.video, []).append(row)
        self._below = {video: sorted(files.subfolders(video), key=natural) for video in self.rows}
        self.of: _Naming = {}
        self.maps, self.numbered, self.doubted = set[str](), set[str](), set[str]()
        self.named, self.rivals, self.notes = set[str](), dict[Key, str](), list[str]()
        namings = self._published_namings(table)
        self._take_by_sentence(namings)
        rest = [video for video in self.rows if video not in self.named]
        if self._is_own:
            self._take_own(rest)
        else:
            self._take_published(rest, namings)
        taken = {folder for folders in self.of.values() for folder in folders}
        self.unread = [
            f"{name} ({excerpt(text)})" if (text := files.sentence(name)) else name
            for video in self.rows
            for name in self._present(video)
            if name not in taken and (name != video or video in self.named)
        ]
        if self.unread:
            count, first = len(self.unread), self.unread[0]
            self.notes.append(f"{count} folder(s) of no sentence are not read, such as {first}")

    def _present(self, video: str) -> list[str]:
        """Return a video's folders; for a single sentence, `losh predict` makes no further one."""
        flat = [video] if self._files.stems(video) else []
        return [f"{video}/{name}" for name in self._below[video]] or flat

    def _published_namings(self, table: pd.DataFrame) -> dict[str, dict[Key, str]]:
        """Return each way to number a benchmark's folders, by the note that it needs."""
        rows, names = [*table.itertuples()], MaskNames(self._index)
        if self._index["protocol"] == "davis" and table["expression_set"].isin(DAVIS_SETS).all():
            # That table sorts the objects' numbers as text.
            place = table.sort_values("instance").groupby(["video", "expression_set"]).cumcount()
            numbers = 4 * place[table.index] + table["expression_set"].map(DAVIS_SETS.index)
            note = "its folders are read as sentence 4 x (object - 1) + set"
        else:
            numbers, note = table.groupby("video").cumcount() + 1, _IN_ORDER.format("1, 2")
        return {
            "": {expression_key(row): names.expression(row) for row in rows},
            note: {expression_key(x): f"{x.video}/{n}" for x, n in zip(rows, numbers, strict=True)},
        }

    def _take_by_sentence(self, namings: dict[str, dict[Key, str]]) -> None:
        """Serve the videos whose folders have sentences as their names or in their records."""
        files = self._files
        recorded = {x: files.sentence(x) for video in self.rows for x in self._present(video)}
        prompts = {x: text for x, text in recorded.items() if text and files.has_prompt(x)}
        template = template_of(prompts.values())
        for video, rows in self.rows.items():
            present = self._present(video)
            texts = {name: recorded[name] or name[len(video) + 1 :] for name in present}
            has_prompts = any(name in prompts for name in present)
            around = template if has_prompts else frozenset[str]()
            found = match_sentences((row.text for row in rows), texts, around)
            names = {name: text for name, text in texts.items() if not recorded[name]}
            loose = match_without_signs((row.text for row in rows), names)
            if loose.keys() - found.keys() and _WITHOUT_SIGNS not in self.notes:
                self.notes.append(_WITHOUT_SIGNS)
            found = loose | found
            if not (found or any(recorded[name] for name in present)):
                continue
            if has_prompts and not self._is_own and any(row.text not in found for row in rows):
                continue  # a benchmark's ids are fixed, but the spelling of its sentences is not
            self.named.add(video)
            seen, meant = Counter[str](), dict[str, str]()
            for row in rows:
                key, folders = expression_key(row), found.get(row.text, [])
                if self._is_own:
                    folders = self._of_its_object(row, folders, texts)
                if not folders:
                    is_object = not row.instance.isdecimal() and row.instance in self._below[video]
                    self.of[key] = (f"{video}/{row.instance}" if is_object else folder_for(row),)
                    continue
                # Only their order tells the other folders of one sentence apart.
                usual = [x[key] for x in namings.values() if x[key] in folders and not self._is_own]
                self.of[key] = (*usual, folders[seen[row.text] % len(folders)])[:1]
                seen[row.text] += 1
                is_other = meant.setdefault(row.text, row.instance) != row.instance
                if is_other and len(folders) > 1 and not files.recorded_object(folders[0]):
                    self.numbered.add(video)

    def _of_its_object(self, row: Any, folders: list[str], texts: dict[str, str]) -> list[str]:
        """Narrow the folders of a row's words to those that are not plainly another object's."""
        spelt = [(tidy(one.text), one.instance == row.instance) for one in self.rows[row.video]]
        others = {text for text, _ in spelt} - {text for text, is_same in spelt if is_same}
        folders = [name for name in folders if tidy(texts[name]) not in others]
        return [x for x in folders if self._files.recorded_object(x) == row.instance] or folders

    def _take_published(self, videos: list[str], namings: dict[str, dict[Key, str]]) -> None:
        """Serve a benchmark's videos by the one numbering that leaves over the fewest folders."""
        present = {f"{video}/{name}" for video in videos for name in self._below[video]}
        note = min(namings, key=lambda one: len(present - {*namings[one].values()}))
        chosen = {key: x for key, x in namings[note].items() if key[0] not in self.named}
        if surplus := sorted(present - {*chosen.values()}):
            odd = {name.rpartition("/")[0] for name in surplus}
            if note or any(key[0] in odd and x not in present for key, x in chosen.items()):
                example = namings[""][next(key for key in chosen if key[0] in odd)]
                raise UserError(
                    f"{self._files.path}: no sentence fits the folder {surplus[0]}, so the others "
                    "may be numbered in another way too",
                    f"Name the folders like {example}, by the dataset's ids, or by their sentences",
                )
        self.notes += filter(None, [note])
        for key, folder in chosen.items():
            is_flat = len(self.rows[key[0]]) == 1 and self._present(key[0]) == [key[0]]
            self.of[key] = (key[0] if is_flat and self._index["protocol"] != "davis" else folder,)

    def _take_own(self, videos: list[str]) -> None:
        """Serve a user's videos whose files name no sentence."""
        self.maps = {video for video in videos if self._present(video) == [video]}
        counted = []
        for video in videos:
            objects = objects_of(self._videos[video]) | {row.instance for row in self.rows[video]}
            if any(name.isdecimal() or name in objects for name in self._below[video]):
                counted.append(video)
        if counted:
            self._take_numbered(counted)
        for row in (row for video in videos for row in self.rows[video]):
            is_flat = self.maps and not self._below[row.video]
            self.of.setdefault(expression_key(row), (row.video if is_flat else folder_for(row),))

    def _take_numbered(self, videos: list[str]) -> None:
        """Choose between the sentences' places from 0 or 1, and the objects."""
        numbers = {
            video: {int(name): name for name in self._below[video] if name.isdecimal()}
            for video in videos
        }
        present = {f"{video}/{name}" for video in videos for name in self._below[video]}
        spelt = [(video, name) for video in videos for name in numbers[video].values()]
        first = 0 if any(0 in some for some in numbers.values()) else 1
        by_place: _Naming = {
            expression_key(row): (f"{video}/{numbers[video].get(n, n)}",)
            for video in videos
            for n, row in enumerate(self.rows[video], first)
        }
        by_object = {
            expression_key(row): self._of_objects(row, numbers[video])
            for video in videos
            for row in self.rows[video]
        }
        surplus = [
            (video, name) for video, name in spelt if int(name) >= first + len(self.rows[video])
        ]
        objects = {video: objects_of(self._videos[video]) for video in videos}
        are_objects = all(object_name(int(name)) in objects[video] for video, name in spelt)
        if first and all(len(name) == 3 and name < "1" for _, name in spelt):  # as SAM 2 names them
            self.of |= by_object
            self.notes.append(_BY_OBJECT)
            return

        def lacking(naming: _Naming) -> int:
            return sum(not present.issuperset(folders) for folders in naming.values())

        self.numbered |= {*videos}
        may_be_objects = are_objects and not self._files.is_ours("/".join(spelt[0]))
        if may_be_objects and (surplus or lacking(by_object) < lacking(by_place)):
            self.of |= by_object
            self.notes.append(_BY_OBJECT)
            # So are the folders 1, 2, ... of sentences after a row was deleted or added.
            if all(max(some, default=0) == len(some) for some in numbers.values()):
                self.doubted = {x for x in videos if len(numbers[x]) != len(self.rows[x])}
            return
        if surplus:
            raise UserError(
                f"{self._files.path}: no sentence fits the folder {'/'.join(surplus[0])}, so rows "
                "of expressions.csv may have moved since the masks were made",
                self.advice(surplus[0][0]),
            )
        self.of |= by_place
        if any(len(self.rows[video]) > 1 for video in videos):
            self.notes.append(_IN_ORDER.format(f"{first}, {first + 1}"))
        self.doubted = {x for x in videos if first + len(self.rows[x]) - 1 not in numbers[x]}
        if may_be_objects and lacking(by_object) == lacking(by_place):
            self.rivals = {
                key: object_name(int(folder.rpartition("/")[2]))
                for key, (folder,) in by_place.items()
                if (folder,) != by_object[key]
            }

    def _of_objects(self, row: Any, numbers: dict[int, str]) -> tuple[str, ...]:
        """Return the folders of the objects that a row means."""
        video, below = self._videos[row.video], self._below[row.video]
        if row.instance in below and not row.instance.isdecimal():
            return (f"{row.video}/{row.instance}",)
        if (members := members_of(row, video)) is None:
            members = [*numbers.values(), *sorted(objects_of(video) & {*below})]
        names = (numbers.get(int(name), name) if name.isdecimal() else name for name in members)
        return tuple(f"{row.video}/{name}" for name in dict.fromkeys(names))

    def advice(self, video: str) -> str:
        """Say how a video's folders can name what they hold."""
        return (
            f"Name each folder by its sentence, as {excerpt(folder_for(self.rows[video][0]))}, or "
            f"by its object in three digits, as {video}/001. In a JSON file, give it as `exp`"
        )
