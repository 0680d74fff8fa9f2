"""RefCOCO: pictures of COCO with expressions. A picture is a video of one frame.

Layout: https://github.com/lichengunc/refer and https://cocodataset.org; see
docs/reference/datasets.md. RefCOCO+ and RefCOCOg differ in folder, splits and counts.
"""

from contextlib import suppress
from functools import cached_property
from math import prod
from pathlib import PurePosixPath
from typing import Any, ClassVar

import numpy as np

from losh.core.media.decoding import damaged, image_size
from losh.data.datasets.formats import mask_of_polygons, read_json_object, read_plain_pickle
from losh.data.datasets.reader import (
    DatasetReader,
    Expression,
    Layout,
    PublishedFile,
    Video,
    reader_class,
)
from losh.errors import UserError

KINDS = ("refcoco", "refcoco_plus", "refcocog")


def layout_of(folder: str, split_by: str) -> Layout:
    """Return the layout of one of the three datasets, which people keep side by side."""
    refs = f"{folder}/refs({split_by}).p"
    return Layout(
        parts={
            "images": ("coco/train2014", "train2014", "images/mscoco/images/train2014"),
            "refs": (f"coco/{refs}", refs),
            "instances": (f"coco/{folder}/instances.json", f"{folder}/instances.json"),
        },
        groups=(("images", "refs", "instances"),),
    )


def files_of(folder: str) -> tuple[PublishedFile, ...]:
    """Return the files to download by hand: the images have 13 GB."""
    coco = "https://cocodataset.org/#download (one copy serves all three)"
    return (
        PublishedFile("train2014.zip", coco, ("images",)),
        PublishedFile(
            f"{folder}.zip", "https://github.com/lichengunc/refer", ("refs", "instances")
        ),
    )


class Reader(DatasetReader):
    """RefCOCO, split by UNC: testA shows people, testB other things."""

    protocol = "refcoco"
    page = "refcoco"
    splits: ClassVar[tuple[str, ...]] = ("train", "val", "testA", "testB")
    layout = layout_of("refcoco", "unc")
    files = files_of("refcoco")
    counts: ClassVar = {  # the literature's
        "train images": 16994,
        "val images": 1500,
        "testA images": 750,
        "testB images": 750,
        "train expressions": 120624,
        "val expressions": 10834,
        "testA expressions": 5657,
        "testB expressions": 5095,
    }

    @cached_property
    def refs(self) -> list[dict[str, Any]]:
        """The published references: each an object of an image, with its sentences."""
        path = self.parts["refs"]
        refs = read_plain_pickle(path)
        if not (isinstance(refs, list) and all(_is_ref(ref) for ref in refs)):
            raise damaged(f"{path} is not the published list of references")
        if {ref["split"] for ref in refs} != set(self.splits):
            raise UserError(
                f"{path} has other splits than the published {', '.join(self.splits)}",
                f"Take the file of {self.kind} itself",
            )
        return refs

    @cached_property
    def split_of(self) -> dict[int, str]:
        """Image id -> its split, of all images that are referred to."""
        return {ref["image_id"]: ref["split"] for ref in self.refs}

    @cached_property
    def tables(self) -> tuple[dict[int, tuple[str, int, int]], dict[int, dict[str, Any]]]:
        """Referred image id -> (file name, height, width); referred object id -> annotation."""
        path = self.parts["instances"]
        table = read_json_object(path)
        objects = {ref["ann_id"] for ref in self.refs}
        try:
            images = {
                row["id"]: (row["file_name"], row["height"], row["width"])
                for row in table["images"]
                if row["id"] in self.split_of
            }
            annotations = {row["id"]: row for row in table["annotations"] if row["id"] in objects}
        except KeyError, TypeError:
            raise damaged(f"{path} is not the published instances.json") from None
        if lacking := self.split_of.keys() - images.keys():
            raise UserError(
                f"{path} has no image {min(lacking)}, which {self.parts['refs'].name} refers to",
                "Take both files from one archive",
            )
        return images, annotations

    def choose(self, params: Any) -> Any:
        """Record that images without a picture are kept."""
        return {"without_picture": "boxes"} if params.without_picture == "boxes" else None

    @property
    def keeps_missing(self) -> bool:
        """See DatasetReader."""
        return self.record is not None

    def boxes(self) -> dict[str, Any]:
        """See DatasetReader. The three datasets share images, so those beside this one count."""
        path, images = self.parts["instances"], self.tables[0]
        table, objects = read_json_object(path), {image: list[Any]() for image in images}
        try:
            classes = {row["id"]: row.get("name") for row in table["categories"]}
            for row in sorted(table["annotations"], key=lambda row: -prod(row["bbox"][2:])):
                if row["image_id"] not in images or row.get("iscrowd"):
                    continue
                _, height, width = images[row["image_id"]]
                if _has_area(row["bbox"], height, width):
                    x, y, w, h = row["bbox"]
                    shares = x / width, y / height, (x + w) / width, (y + h) / height
                    box = [round(min(max(share, 0), 1), 4) for share in shares]
                    name = classes.get(row["category_id"]) or "thing"
                    objects[row["image_id"]].append((str(row["id"]), name, box))
        except KeyError, TypeError, ValueError:
            raise damaged(f"{path} is not the published instances.json") from None
        scored = self._scored_images()
        return {
            self._name(image): {"held_out": image in scored, "objects": found}
            for image, found in sorted(objects.items())
        }

    @classmethod
    def watched(cls) -> list[str]:
        """Return also the other two datasets' references, which decide what is held out."""
        others = (reader_class(kind).layout.parts["refs"] for kind in KINDS)
        return [*super().watched(), *(path for paths in others for path in paths)]

    def _scored_images(self) -> set[int]:
        """Return the images of any val or test split, also of the other datasets in this folder."""
        splits = [self.split_of]
        for kind in set(KINDS) - {self.kind}:
            other: Any = reader_class(kind)(kind, kind, self.root)
            if "refs" in other.parts:
                with suppress(UserError):  # a fault there is that dataset's to report
                    splits.append(other.split_of)
        return {image for of in splits for image, split in of.items() if split != "train"}

    def videos(self) -> list[Video]:
        """Return the images that are referred to, sorted by (split, video)."""
        videos = [
            Video(
                self._name(image),
                split,
                self.parts["images"] / self.tables[0][image][0],
                (),
                (0,),
                mask_files=(self.parts["instances"], self.parts["refs"]),
                masks_in_one_file=True,
            )
            for image, split in self.split_of.items()
        ]
        return sorted(videos, key=lambda video: (video.split, video.video))

    def expressions(self) -> list[Expression]:
        """Return the sentences; `text` is the published `sent` (lower case, no punctuation)."""
        return [
            Expression(
                ref["split"],
                self._name(ref["image_id"]),
                str(sentence["sent_id"]),
                str(ref["ann_id"]),
                sentence["sent"].strip(),
            )
            for ref in self.refs
            for sentence in ref["sentences"]
        ]

    def masks(self, video: Video, frame: int) -> dict[str, np.ndarray]:
        """Return object id -> mask of the image, of the objects that sentences refer to.

        As published, crowds and objects whose box has no area are left out. With
        `without_picture: boxes`, an object that has no outline gets its box.
        """
        images, annotations = self.tables
        image, objects = self._objects[video.video]
        _, height, width = images[image]
        if (shown := image_size(video.media)) != (height, width):
            raise UserError(
                f"{video.media} is {shown[0]} x {shown[1]}, but {video.masks_at(frame)} is "
                f"{height} x {width}",
                "Take the picture as COCO publishes it",
            )
        masks = {}
        for number in objects:
            try:
                annotation = annotations[number]
                if annotation.get("iscrowd") or not _has_area(annotation["bbox"], height, width):
                    continue
                polygons = annotation["segmentation"]
                if self.keeps_missing and polygons == []:
                    x, y, w, h = annotation["bbox"]
                    polygons = [[x, y, x + w, y, x + w, y + h, x, y + h]]
                # A part of one or two points has no area; pycocotools reads the others.
                polygons = [part for part in polygons if len(part) > 4] or polygons
                masks[str(number)] = mask_of_polygons(polygons, height, width)
            except (KeyError, TypeError, ValueError) as error:
                where = f"{video.masks_at(frame)}: object {number}"
                raise damaged(f"{where} has no readable mask ({error})") from None
        return masks

    @cached_property
    def _objects(self) -> dict[str, tuple[int, list[int]]]:
        """Video -> its image's id, and the ids of the objects that are referred to."""
        objects: dict[str, tuple[int, list[int]]] = {}
        for ref in self.refs:
            image = ref["image_id"]
            listed = objects.setdefault(self._name(image), (image, []))[1]
            if ref["ann_id"] not in listed:
                listed.append(ref["ann_id"])
        return objects

    def _name(self, image: int) -> str:
        # The image's own name: a reference's file_name has the object's id at its end.
        return PurePosixPath(self.tables[0][image][0]).stem


def _is_ref(ref: Any) -> bool:
    keys = {"ref_id", "ann_id", "image_id", "split", "sentences"}
    return (
        isinstance(ref, dict)
        and keys <= ref.keys()
        and all({"sent", "sent_id"} <= sentence.keys() for sentence in ref["sentences"])
    )


def _has_area(box: list[float], height: int, width: int) -> bool:
    """Whether a box x, y, width, height in px has an area within the image."""
    x, y, w, h = box
    return min(x + w, width) > max(x, 0) and min(y + h, height) > max(y, 0)
