"""RefCOCOg: longer expressions, split by UMD; see docs/reference/datasets.md."""

from typing import ClassVar

from losh.data.datasets.published import refcoco


class Reader(refcoco.Reader):
    """RefCOCOg, split by UMD."""

    splits = ("train", "val", "test")
    layout = refcoco.layout_of("refcocog", "umd")
    files = refcoco.files_of("refcocog")
    counts: ClassVar = {
        "train images": 21899,
        "val images": 1300,
        "test images": 2600,
        "train expressions": 80512,
        "val expressions": 4896,
        "test expressions": 9602,
    }
