"""Open a media file and read its packets, also where its streams change midway."""

from collections.abc import Iterator
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from typing import Any, NamedTuple

import av

from losh.core.runtime.files import note_read

_GROWING = ("mpegts", "mpeg", "flv")
"""Formats in which a stream may begin anywhere. PyAV reads those that it found at opening."""
_ENDLESS = str(1 << 60)
_WHOLE = {
    "scan_all_pmts": "1",
    "probesize": _ENDLESS,
    "analyzeduration": _ENDLESS,
    "fflags": "nobuffer",
}
"""FFmpeg's options to look for streams in the whole file, without keeping its packets."""
_MERGE = {"merge_pmt_versions": "1"}
"""Go on with a transport stream's tracks where they get other numbers (PIDs)."""


class _Survey(NamedTuple):
    options: dict[str, str]
    """To open the file with."""
    kinds: list[str]
    """The type of each video and sound track that it then has."""


def open_container(path: Path, **options: Any) -> av.container.InputContainer:
    """Open a file as `av.open` does, and record that the stage read it."""
    note_read(path)
    return av.open(str(path), "r", **options)


def open_media(path: Path) -> av.container.InputContainer:
    """Open a file. Joined recordings of the same tracks are one, however they number them."""
    container = _open(path, {})
    if container.format.name != "mpegts":
        return container
    container.close()
    return _open(path, _survey(Path(path)).options)


def demux(*streams: Any) -> Iterator[av.Packet]:
    """Yield the packets of streams of one file, and last the empty ones that flush the decoders."""
    container, position = streams[0].container, 0
    has_strays = is_merged(container)
    # PyAV 18 may then also try to flush a stream that began midway, which it does not know.
    with suppress(IndexError):
        for packet in container.demux(*streams):
            if has_strays and packet.stream.type == "video" and packet.pos is not None:
                if packet.pos < position:  # FFmpeg holds a PID's last picture for too long
                    continue
                position = packet.pos
            yield packet


def is_merged(container: av.container.InputContainer) -> bool:
    """Return whether a file's video goes on under another PID, which costs a picture each time."""
    return container.container_options == _MERGE


def late_streams(container: av.container.InputContainer) -> list[str]:
    """Return the type, such as "video", of each stream that begins too late to be read."""
    if container.format.name not in _GROWING:
        return []
    kinds = _survey(Path(container.name)).kinds.copy()
    for stream in container.streams:
        if stream.type in kinds:
            kinds.remove(stream.type)
    return kinds


def _open(path: Path, options: dict[str, str]) -> av.container.InputContainer:
    return open_container(path, container_options={**options})


def _survey(path: Path) -> _Survey:
    state = path.stat()
    return _survey_once(path.absolute(), state.st_size, state.st_mtime_ns)


@lru_cache(maxsize=256)
def _survey_once(path: Path, *_: int) -> _Survey:
    """Read the whole file for its streams, without decoding it."""

    def streams(options: dict[str, str]) -> list[tuple[str, str]]:
        with _open(path, _WHOLE | options) as file:
            return [
                (stream.type, codec.name)
                for stream in file.streams
                if (codec := stream.codec_context)  # damage makes up streams without content
                and any(getattr(codec, size, 0) for size in ("width", "sample_rate"))
            ]

    apart = streams({})
    if sum(kind == "video" for kind, _ in apart) > 1:
        # FFmpeg merges tracks by their place in a list, whatever they hold.
        merged = streams(_MERGE)
        if 0 < len(merged) < len(apart) and apart == merged * (len(apart) // len(merged)):
            return _Survey(_MERGE, [kind for kind, _ in merged])
    return _Survey({}, [kind for kind, _ in apart])
