"""Stage compute_features for a chooser's training."""

from contextlib import ExitStack
from pathlib import Path
from typing import Any

from losh.core.params import Params
from losh.core.reuse.code import imported_code
from losh.core.runtime.files import write_json
from losh.core.runtime.layout import PACKAGE
from losh.train.features.compute import items_folder
from losh.video_tool.chooser.scenes import SceneStore
from losh.video_tool.features.scenes import compute_scenes

SCENE_ITEMS = {
    "detections": "detections.py",
    "looks": "region_embeddings.py",
    "captions": "region_embeddings.py",
}
"""The kinds of items of a scene -> the module in video_tool/features that computes them."""


def cache_scenes(name: str, params: Params, root: Path, items: Path, index: dict[str, Any]) -> None:
    """Detect and embed the objects of a dataset's pictures, and write the index with them."""
    recipes = index["recipes"]["scenes"]
    with ExitStack() as held:
        folders = {
            kind: held.enter_context(items_folder(name, items / kind, recipes[kind], _code(module)))
            for kind, module in SCENE_ITEMS.items()
        }
        index["scenes"] = compute_scenes(name, params, root, folders)
    write_json(path := root / "features" / name / "index.json", index)
    if index["scenes"]:  # for the stage train_data; the store opens the index
        store = SceneStore(root, name, for_training=True)
        scored = sorted({one.scene.name for one in store.sentences if one.scene.held_out})
        index |= {"scenes_of_training": store.digest(), "scored_scenes": scored}
        write_json(path, index)


def _code(module: str) -> set[str]:
    # No sentence is read: pictures are searched for all classes, and a caption is its item's name.
    return imported_code(
        [PACKAGE / "video_tool" / "features" / module], without=["short_text/", "video_tool/words/"]
    )
