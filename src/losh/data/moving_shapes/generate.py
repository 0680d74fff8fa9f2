"""Write the MovingShapes dataset, in A2D-Sentences' layout."""

import io
from dataclasses import asdict, replace
from functools import partial
from pathlib import Path
from typing import Any

import av
import h5py
import numpy as np
from av.video.reformatter import Colorspace

from losh.core.params import MovingShapesParams
from losh.core.runtime.files import atomic_write, write_csv, write_json
from losh.core.runtime.parallel import map_items
from losh.core.runtime.progress import Progress
from losh.data.moving_shapes.language import Described, describe_scene
from losh.data.moving_shapes.render import render_clip
from losh.data.moving_shapes.scene import COLOURS, Mix, Scene
from losh.data.moving_shapes.truth import truth_as_json

SPLITS = ("train", "test")  # in the order of A2D's subset numbers
SEEDS_A_SPLIT = 1_000_000  # as many clips as the schema allows
RATE = 12  # frames per second: slow enough to follow sixteen frames by eye
X264 = {
    "crf": "10",  # lower is better
    "preset": "medium",
    "threads": "1",  # x264's choices depend on how many there are
    # its macroblock tree reads uninitialised memory if a row is not a multiple of 8 macroblocks
    "x264-params": "mbtree=0",
    "flags": "+bitexact",
}


def clip_seed(seed: int, split: str, index: int) -> int:
    """Return a clip's seed, unique among all datasets and at least 1,000,000."""
    return (2 * seed + 1 + SPLITS.index(split)) * SEEDS_A_SPLIT + index


def mix_of(params: MovingShapesParams, split: str, index: int) -> Mix:
    """Return what a clip's expressions are like.

    In test clips objects may always share an action, and as many expressions are misleading as
    plain.
    """
    mix = Mix(
        params.ambiguous,
        params.misleading,
        colours=tuple(params.colours or COLOURS),
        unnamed_colours=tuple(params.unnamed_colours),
        recoloured=params.recoloured,
        motion_words=params.motion_words,
    )
    if split == "test":
        return replace(mix, misleading=(1 - params.ambiguous) / 2)
    draw = np.random.default_rng((clip_seed(params.seed, split, index), 4)).random()
    return replace(mix, distinct_motions=bool(draw < params.training_actions))


def scene_of(params: MovingShapesParams, video: str) -> Scene:
    """Return the scene that a clip shows, by the clip's name, such as ms_train_0007."""
    _, split, number = video.split("_")
    seed, mix = clip_seed(params.seed, split, int(number)), mix_of(params, split, int(number))
    return describe_scene(seed, params.num_frames, params.height, params.width, mix)[0]


def generate(params: MovingShapesParams, out: Path) -> None:
    """Generate the dataset under `out`. The same parameters give the same bytes.

    In addition to A2D's files it writes `text_annotations/objects.json` (video -> instance ->
    attributes), `text_annotations/short_texts.csv` (each expression's short forms and kind) and,
    for test clips, `text_annotations/scenes.json` (video -> `truth_as_json`). Tables are written
    last: a folder without them is incomplete.
    """
    counts = {"train": params.train_videos, "test": params.test_videos}
    objects, scenes, videos, texts, shorts = {}, {}, [], [], []
    clips = [(split, index) for split in SPLITS for index in range(counts[split])]
    with map_items(partial(_make_clip, params, out), clips) as made:
        bar = Progress(made, "generating clips", len(clips), unit="clip")
        for video, row, attributes, scene, described in bar:
            objects[video] = attributes
            if scene:
                scenes[video] = scene
            videos.append(row)
            for d in described:
                query = video, d.instance, d.text
                texts.append((*query, " ".join(d.alike), " ".join(d.alike_subject)))
                shorts.append((*query, d.short_text, d.short_text_with_position, d.kind))
    folder = out / "text_annotations"
    write_json(folder / "objects.json", objects)
    write_json(folder / "scenes.json", scenes)
    columns = ("video_id", "instance_id", "query")
    short_columns = (*columns, "short_query", "short_query_with_position", "kind")
    write_csv(folder / "short_texts.csv", shorts, short_columns)
    write_csv(folder / "a2d_missed_videos.txt", [])
    write_csv(out / "Release" / "videoset.csv", videos)
    write_csv(folder / "a2d_annotation.txt", texts, (*columns, "alike", "alike_subject"))


def _make_clip(
    params: MovingShapesParams, out: Path, clip_of_split: tuple[str, int]
) -> tuple[str, tuple, dict[str, dict[str, str]], dict[str, Any], list[Described]]:
    """Write a clip, given as (split, index).

    Returns:
        Name, row of videoset.csv, attributes by object, a test clip's truth, and expressions.
    """
    split, index = clip_of_split
    video = f"ms_{split}_{index:04d}"
    height, width, count = params.height, params.width, params.num_frames
    seed, mix = clip_seed(params.seed, split, index), mix_of(params, split, index)
    clip = render_clip(seed, count, height, width, mix)
    write_video(out / "Release" / "clips320H" / f"{video}.mp4", clip.frames)
    scene = clip.scene
    for frame in scene.annotated:
        pairs = zip(scene.shapes, clip.masks[frame], strict=True)
        # A2D counts frames from 1.
        path = f"text_annotations/a2d_annotation_with_instances/{video}/{frame + 1:05d}.h5"
        write_masks(out / path, {shape.instance: mask for shape, mask in pairs if mask.any()})
    described = sorted(clip.expressions, key=lambda d: d.instance)
    truth = {}
    if split == "test":
        truth = truth_as_json(scene, ((d.meaning, d.kind) for d in described))
    # label (none here), start, end, height, width, frames, annotated frames, subset
    span = (0, "0:00:00", f"0:00:{-(-count // RATE):02d}")
    row = (video, *span, height, width, count, len(scene.annotated), SPLITS.index(split))
    attributes = {s.instance: asdict(s.look) | {"motion": s.motion.kind} for s in scene.shapes}
    return video, row, attributes, truth, described


def write_video(path: Path, frames: np.ndarray) -> None:
    """Write frames uint8 [T, H, W, 3] RGB as H.264 in mp4; H and W are even.

    4:2:0, so that every player and browser shows it.
    """
    with (
        atomic_write(path) as part,
        av.open(str(part), "w", format="mp4", options={"fflags": "+bitexact"}) as container,
    ):
        stream = container.add_stream("libx264", rate=RATE, options=X264)
        stream.cctx.height, stream.cctx.width = frames.shape[1:3]
        stream.cctx.pix_fmt = "yuv420p"
        stream.cctx.colorspace = Colorspace.ITU601
        for rgb in frames:
            frame = av.VideoFrame.from_ndarray(np.ascontiguousarray(rgb), format="rgb24")
            container.mux(
                stream.encode(frame.reformat(format="yuv420p", dst_colorspace=Colorspace.ITU601))
            )
        container.mux(stream.encode())


def write_masks(path: Path, masks: dict[str, np.ndarray]) -> None:
    """Write the masks (instance -> non-empty bool [H, W]) of one frame as A2D's MATLAB did.

    `instance` [n]; `reMask` uint8 [n, W, H], transposed, and [W, H] for one instance; `reBBox`
    [4, n]: first and last column and row (x1 y1 x2 y2), counted from 0.
    """
    instances = sorted(masks)
    stacked = np.stack([masks[name].T for name in instances]).astype(np.uint8)
    boxes = np.stack([_box(masks[name]) for name in instances], axis=1)
    data = io.BytesIO()  # on a full disk, HDF5's own writing crashes the process
    with h5py.File(data, "w", libver="earliest") as file:

        def write(name: str, values: np.ndarray, **options: str) -> None:
            # Without times and closed at once: the bytes must not depend on the clock, nor on when
            # Python frees the object.
            file.create_dataset(name, data=values, track_times=False, **options).id.close()

        write("instance", np.array([float(name) for name in instances]))
        write("reMask", stacked[0] if len(instances) == 1 else stacked, compression="gzip")
        write("reBBox", boxes.astype(float))
    with atomic_write(path) as part:
        part.write_bytes(data.getbuffer())


def _box(mask: np.ndarray) -> tuple[int, int, int, int]:
    columns, rows = np.flatnonzero(mask.any(axis=0)), np.flatnonzero(mask.any(axis=1))
    return int(columns[0]), int(rows[0]), int(columns[-1]), int(rows[-1])
