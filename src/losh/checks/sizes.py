"""Estimate the bytes that the stages will write, from the parameters and a few videos."""

import zipfile
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import av

from losh.core.dataset_traits import traits_of
from losh.core.media.containers import open_container
from losh.core.media.decoding import shown_stream
from losh.core.media.pictures import frame_count, is_raw
from losh.core.params import (
    FolderParams,
    FramesParams,
    MovingShapesParams,
    PairsParams,
    Params,
    PublishedParams,
)
from losh.core.runtime.files import resolve_in_repo
from losh.core.runtime.hub import snapshot
from losh.data.datasets.archives import form_of, members
from losh.data.datasets.folder import MASKS, VIDEOS, read_frames, read_runs
from losh.data.datasets.reader import DatasetReader, Video, reader_class
from losh.data.datasets.sources import unpacked_folder
from losh.data.download.assemble import is_unpacked
from losh.data.download.folder_media import frames_in, label_files, visible
from losh.data.download.mirrors import prefers_mirrors
from losh.data.download.scope import needed_scope, without_packed_training
from losh.data.download.versions import files_of, place_of, survey_of
from losh.data.flow.compute import neighbour_pairs, running_size
from losh.data.frames import encode_frame, frames_of_windows
from losh.errors import UserError
from losh.networks.pretrained.frozen.recipe import VisionRecipe
from losh.networks.pretrained.frozen.weights import read_config, text_weights
from losh.train.features.check import JHMDB_CLIPS, JHMDB_SIZE
from losh.train.features.plan import (
    MOST_SCORED_BYTES,
    caches_frames,
    input_size,
    video_bytes,
    wanted_frames,
)

SAMPLED = 24
"""Videos of a split whose first frame is read."""
PNG_BYTES, JPEG_BYTES = 1.45, 0.3
"""Of a pixel of real footage, where no frame can be read yet."""
FLOW_BYTES = 0.8
"""Of a stored flow value; we measured 0.55 to 1.1 on real footage."""
TOKENS = 16
"""Of an expression's distinct sentences together: long, short and mirrored."""
BACKBONES = {"video_swin_t": 28, "video_swin_s": 50, "video_swin_b": 88, "resnet101": 43}
BACKBONES |= {"sam2_t": 39, "sam2_b": 81, "sam2_l": 224}
"""Millions of weights; others count as ResNet-50's 24."""
_ARCHIVES, _JHMDB_COPY = {"jhmdb_sentences": 4e9}, 216e6
"""Bytes. The official archive's size is extrapolated from clips that we encoded as PNGs."""
UNREADABLE = (UserError, OSError, zipfile.BadZipFile, av.error.FFmpegError, StopIteration)


@dataclass(frozen=True)
class _Typical:
    """A video that stands for `count` of them."""

    is_train: bool
    length: int
    annotated: Sequence[int]
    size: tuple[int, int]
    """Height and width as stored, in px."""
    frame_bytes: float
    count: float = 1


@dataclass
class _Survey:
    """What can be told of a dataset before it is prepared."""

    protocol: str = "a2d"
    videos: list[_Typical] = field(default_factory=list)
    unpacked: int = 0
    """Bytes of the archives that are still packed."""


@dataclass(frozen=True)
class DatasetSizes:
    """Bytes that a dataset's stages write, and the videos that they are of."""

    unpacked: float
    frames: float
    flow: float
    features: float
    videos: int
    train_videos: int


def dataset_sizes(name: str, params: Params) -> DatasetSizes:
    """Estimate a dataset's outputs. Files that are not here or cannot be read count nothing."""
    survey = _Survey()
    with suppress(*UNREADABLE):  # download says what is wrong
        survey = _survey(name, params)
    if (scope := needed_scope(name, params)) != "all":
        tests = [video for video in survey.videos if not video.is_train]
        survey.videos = [] if scope == "none" else tests or survey.videos  # `_packed` has no splits
    if params.trial:
        survey.videos = _at_most(params.trial, survey.videos)
    window, frames, flow, features, scored = params.frames.window, 0.0, 0.0, 0.0, 0.0
    index = {"protocol": survey.protocol, "kind": params.datasets[name].kind, "window": window}
    for video in survey.videos:
        annotated, stored = list(video.annotated), list(range(video.length))
        if survey.protocol == "a2d" and not (params.frames.keep == "all" and video.is_train):
            stored = frames_of_windows(annotated, video.length, window)
        masks = len(annotated) * 2 * sum(video.size)  # run lengths grow with the outline
        frames += video.count * (len(stored) * video.frame_bytes + masks)
        if video.is_train and name in params.flow_datasets:
            rows, columns = running_size(*video.size, params.flow)
            values = 4 * rows * columns / params.flow.stored_stride**2  # u and v, both ways
            pairs = neighbour_pairs(annotated, stored, params.flow.neighbours)
            flow += video.count * len(pairs) * values * FLOW_BYTES
        if caches_frames(params):
            row = {"annotated": annotated, "stored": stored, "usable_frames": video.length}
            row["split"] = "train" if video.is_train else "test"
            row["height"], row["width"] = video.size
            wanted = wanted_frames(index | {"videos": {"": row}}, params)
            recipe, size = VisionRecipe(params.model.backbone), input_size(params)
            encoded = video_bytes(recipe, size.size_of(*video.size), wanted.get("", {}))
            if video.is_train or params.fallback_model or survey.protocol in ("a2d", "refcoco"):
                features += video.count * encoded
            else:
                scored += video.count * encoded
    features += min(scored, MOST_SCORED_BYTES)
    videos = round(sum(video.count for video in survey.videos))
    in_train = round(sum(video.count for video in survey.videos if video.is_train))
    return DatasetSizes(survey.unpacked, frames, flow, features, videos, in_train)


def download_sizes(names: Sequence[str], params: Params) -> tuple[float, float]:
    """Estimate the bytes that download fetches by itself for these datasets, and then unpacks."""
    missing = dict(
        files_of(name, dataset)
        for name in names
        if isinstance(dataset := params.datasets[name], PublishedParams | PairsParams)
        and dataset.source is None
        and place_of(name, dataset) is None
    )
    official = [one for one in missing.values() if not prefers_mirrors(one)]
    packed = sum(_ARCHIVES.get(one.kind, 0) for one in official)
    # A copy's archive is removed once it is unpacked.
    return packed + 2 * _JHMDB_COPY * (len(missing) - len(official)), packed


def has_windows(name: str, params: Params) -> bool:
    """Whether a dataset's samples are windows around single annotated frames, as A2D's are."""
    if traits_of(kind := params.datasets[name].kind).is_benchmark:
        return reader_class(kind).protocol == "a2d"
    with suppress(*UNREADABLE):  # download says what is wrong
        survey = _survey(name, params)
        return bool(survey.videos) and survey.protocol == "a2d"
    return False


def _at_most(count: int, videos: list[_Typical]) -> list[_Typical]:
    """Let the videos stand for at most so many of training, and so many others."""
    of = {kind: sum(v.count for v in videos if v.is_train == kind) for kind in (True, False)}
    return [replace(v, count=v.count * count / max(count, of[v.is_train])) for v in videos]


def _survey(name: str, params: Params) -> _Survey:
    dataset, frames = params.datasets[name], params.frames
    if isinstance(dataset, MovingShapesParams):
        counts = dataset.train_videos, dataset.test_videos
        size = dataset.height, dataset.width
        return _Survey(videos=_assumed(counts, dataset.num_frames, (3, 3), size, frames))
    source = place_of(name, dataset)
    owner = name if isinstance(dataset, FolderParams) else files_of(name, dataset)[0]
    kind = "jhmdb_sentences" if isinstance(dataset, PairsParams) else dataset.kind
    found, root = survey_of(name, dataset), unpacked_folder(owner)
    scope = needed_scope(name, params)
    if found and scope == "scored":
        found = without_packed_training(found, root)
    archives = [one.path for one in found.archives] if found and scope != "none" else []
    packed = [one for one in archives if source and not is_unpacked(one, source, root)]
    files = [member for archive in packed for member in _members(archive)]
    root = (found and found.root) or root
    if isinstance(dataset, FolderParams):
        survey = _own_folder(root, frames)
    elif kind == "jhmdb_sentences":  # its reader opens every mask file
        survey = _Survey(videos=_jhmdb(dataset, frames))
    elif packed and source:
        survey = _packed(kind, files, source, frames)
    else:
        survey = _published(reader_class(kind)(name, kind, root), frames)
    return replace(survey, unpacked=sum(size for _, size in files))


def _assumed(
    counts: tuple[float, float],
    length: int,
    annotated: tuple[int, int],
    size: tuple[int, int],
    frames: FramesParams,
) -> list[_Typical]:
    """Return a training and a test video, with so many of each and of their annotated frames."""
    ratio = min(1, (frames.short_side or min(size)) / min(size))
    size = round(size[0] * ratio), round(size[1] * ratio)
    each = size[0] * size[1] * (PNG_BYTES if frames.jpeg_quality == "lossless" else JPEG_BYTES)
    return [
        _Typical(is_train, length, _spread(masks, length), size, each, count)
        for is_train, count, masks in zip((True, False), counts, annotated, strict=True)
    ]


def _spread(count: int, length: int) -> list[int]:
    return sorted({length * (2 * i + 1) // (2 * count) for i in range(count)})


def _jhmdb(dataset: PublishedParams | PairsParams, frames: FramesParams) -> list[_Typical]:
    if isinstance(dataset, PairsParams):
        counts, size = (dataset.train_pairs, dataset.test_pairs), (JHMDB_SIZE[0], 2 * JHMDB_SIZE[1])
        return _assumed(counts, 30, (dataset.frames, dataset.frames), size, frames)
    return _assumed(JHMDB_CLIPS[dataset.split], 34, (dataset.train_frames, 3), JHMDB_SIZE, frames)


def _members(archive: Path) -> list[tuple[str, int]]:
    """Return the names and sizes of an archive's files. Of a tar, only its own size is known."""
    if form_of(archive) != "zip":
        return [(archive.name, archive.stat().st_size)]
    return list(members(archive).items())


def _packed(kind: str, files: list[tuple[str, int]], source: Path, frames: FramesParams) -> _Survey:
    """Judge a dataset by the names in its archives, and by the published videos' usual sizes."""
    if kind == "a2d_sentences":
        masks = sum(name.endswith(".h5") for name, _ in files) or len([*source.rglob("*.h5")])
        counts = 0.8 * masks / 3, 0.2 * masks / 3
        return _Survey(videos=_assumed(counts, 130, (3, 3), (320, 480), frames))
    # The others have JPEGs, which are stored as they are.
    stored = sum(size for name, size in files if name.endswith(".jpg") or ".tar" in name)
    count = sum(name.endswith(".jpg") for name, _ in files) or stored / 160e3
    if kind.startswith("refcoco"):  # it has a quarter of COCO's pictures
        picture = _Typical(True, 1, [0], (480, 640), stored / max(1, count), count / 4)
        return _Survey("refcoco", [picture])
    video = _Typical(True, 27, range(27), (720, 1280), stored / max(1, count), count / 27)
    return _Survey("youtube_vos", [video])


def _published(reader: DatasetReader, frames: FramesParams) -> _Survey:
    def measure(video: Video) -> _Typical:
        length = len(video.frame_names) or _length(video.media)
        data, size = encode_frame(*next(reader.frames(video)), frames, "")
        return _Typical(video.split == "train", length, video.annotated, size, len(data))

    if reader.layout.missing(reader.root):
        return _Survey()
    videos = [video for video in reader.videos() if video.media.exists()]
    train = [video for video in videos if video.split == "train"]
    others = [video for video in videos if video.split != "train"]
    return _Survey(reader.protocol, _sampled(train, measure) + _sampled(others, measure))


def _own_folder(root: Path, frames: FramesParams) -> _Survey:
    def measure(media: Path) -> _Typical:
        images = frames_in(media)
        name, length = media.name if images else media.stem, len(images) or _length(media)
        runs = root / MASKS / f"{name}.json"
        masks = len(read_runs(runs) if runs.is_file() else visible(root / MASKS / name))
        masks = masks or length * bool(label_files(root, name))
        data, size = encode_frame(*next(read_frames(media, images[:1])), frames, "")
        return _Typical(True, length, _spread(masks, length), size, len(data))

    videos = _sampled(visible(root / VIDEOS), measure)
    is_dense = all(len(video.annotated) >= video.length for video in videos)
    return _Survey("youtube_vos" if is_dense else "a2d", videos)


def _sampled[Item](videos: Sequence[Item], measure: Callable[[Item], _Typical]) -> list[_Typical]:
    """Measure evenly spaced videos, which then stand for all."""
    found = []
    for place in _spread(min(SAMPLED, len(videos)), len(videos)):
        with suppress(*UNREADABLE):
            found.append(measure(videos[place]))
    return [replace(video, count=len(videos) / len(found)) for video in found]


def _length(path: Path) -> int:
    """Return the number of frames that a file's header promises; a picture has one."""
    if is_raw(path):
        return frame_count(path)
    with open_container(path) as container:
        stream: Any = shown_stream(container)
        if stream is None:
            return 1
        seconds = (container.duration or 0) / av.time_base
        return max(1, stream.frames or round(seconds * (stream.average_rate or 25)))


def training_sizes(params: Params, expressions: int) -> tuple[float, float]:
    """Estimate the bytes of the two model files, and of what else a training keeps at its peak.

    Args:
        expressions: of the training datasets.
    """
    if params.train.epochs == 0:
        start = params.train.start.file
        return start.stat().st_size if start and start.is_file() else 0, 0
    net, options = params.pipeline, params.train
    attention, feed_forward = 4 * net.d_model**2, 2 * net.d_model * net.ffn_dim
    layers = net.encoder_layers + net.decoder_layers
    heads = 24 if net.backbone_stages == 3 else 200  # the deformable bases have larger ones
    trained = layers * (1.5 * attention + feed_forward) + heads * net.d_model**2
    trained += 2 * attention * params.model.blocks_inside
    backbone, (text, width) = _backbone_weights(params), _text_weights(params)
    model = 4 * (trained + backbone + text)
    trained += backbone * bool(options.backbone_learning_rate)
    trained += text * bool(options.text_encoder_learning_rate)
    state = 3 * 4 * trained  # with Adam's two moments
    sentences = 0 if options.text_encoder_learning_rate else 4 * expressions * TOKENS * width
    # A file is replaced only when the next one is whole.
    return 2 * model, state + max(state, model) + sentences


def _backbone_weights(params: Params) -> float:
    backbone = params.model.backbone
    if backbone.is_frozen or not params.pipeline.reads_frames:
        return 0
    if backbone.name == "video_swin":
        stages = enumerate(backbone.depths)
        return sum(13 * depth * (backbone.embed_dim * 2**stage) ** 2 for stage, depth in stages)
    last_stage = (
        15e6 if params.pipeline.backbone_stages == 3 and not params.pipeline.needs_sam2 else 0
    )
    return BACKBONES.get(backbone.name, 24) * 1e6 - last_stage


def _text_weights(params: Params) -> tuple[float, int]:
    """Return the number of the text encoder's weights in a model file, and its channels."""
    name, folder = params.model.text_encoder, None
    if name != "embedded" and params.pipeline.reads_frames and not text_weights(name):
        with suppress(UserError):
            path = resolve_in_repo(Path(name))
            folder = path if path.is_dir() else snapshot(name)
    config = read_config(folder) if folder else {}
    config = config.get("text_config") or config  # CLIP; T5 has the second names
    width = config.get("hidden_size", config.get("d_model", 0))
    layers = 12 * width * config.get("num_hidden_layers", config.get("num_layers", 0))
    return width * (config.get("vocab_size", 0) + layers), width
