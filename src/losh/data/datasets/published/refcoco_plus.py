"""RefCOCO+: as RefCOCO, without words of place; see docs/reference/datasets.md."""

from typing import ClassVar

from losh.data.datasets.published import refcoco


class Reader(refcoco.Reader):
    """RefCOCO+, split by UNC."""

    layout = refcoco.layout_of("refcoco+", "unc")
    files = refcoco.files_of("refcoco+")
    counts: ClassVar = {
        "train expressions": 120191,
        "val expressions": 10758,
        "testA expressions": 5726,
        "testB expressions": 4889,
    }
