"""Copy a clip's sound tracks into a video that is being written, exact to the sample."""

from collections.abc import Generator, Iterable, Iterator
from contextlib import suppress
from fractions import Fraction
from functools import cache, partial
from itertools import chain, dropwhile, groupby
from pathlib import Path
from typing import Any

import av
import numpy as np
from av.stream import Discard

from losh.core.media.containers import open_media
from losh.core.media.decoding import VideoDecoder
from losh.video_tool.predict.timeline import GAP, Join, Timeline, may_jump

PCM = "pcm_s16le"


class SoundTrack:
    """Encodes one track step by step. What does not decode becomes silence.

    PCM keeps the channels, and 24 bits where the source has more than 16. Other codecs are for
    browsers, and get one or two channels.
    """

    def __init__(
        self,
        container: av.container.OutputContainer,
        codec: str,
        track: av.AudioStream,
        begin: Fraction,
        notes: list[str],
    ) -> None:
        """Add a stream for a source's track, from `begin` seconds of its clock on."""
        source = track.cctx
        assert source.format is not None
        layout = source.layout.name if codec == PCM else "stereo"
        layout = {1: "mono", 2: "stereo"}.get(source.layout.nb_channels, layout)  # often unnamed
        if codec == PCM and (
            source.format.name.startswith("s32") or str(track.name).startswith("pcm_f")
        ):
            codec = "pcm_s24le"
        rates = av.Codec(codec, "w").audio_rates or [source.sample_rate]
        self.rate = source.sample_rate if source.sample_rate in rates else 48000
        stream = container.add_stream(codec, rate=self.rate, layout=layout)
        assert isinstance(stream, av.AudioStream)
        stream.disposition = track.disposition
        stream.metadata.update({k: v for k, v in track.metadata.items() if k == "language"})
        self.container, self.stream, self.notes = container, stream, notes
        self.number = [*track.container.streams.audio].index(track) + 1
        self.is_damaged = False
        self.pieces = self._read(Path(track.container.name), track.index, begin)
        self.waiting, self.written = np.empty((0, 0), np.int32), 0

    def write_until(self, seconds: Fraction | float) -> None:
        """Write the samples up to a time of the video, as far as there are any."""
        while (wanted := seconds * self.rate - self.written) >= 1:
            if not len(self.waiting):
                if (piece := next(self.pieces, None)) is None:
                    return
                self.waiting = piece
            samples, self.waiting = np.split(self.waiting, [int(min(wanted, len(self.waiting)))])
            frame = av.AudioFrame.from_ndarray(
                samples.reshape(1, -1), "s32", self.stream.cctx.layout
            )
            frame.sample_rate, frame.time_base = self.rate, Fraction(1, self.rate)
            frame.pts, self.written = self.written, self.written + len(samples)
            self.container.mux(self.stream.encode(frame))

    def _read(self, path: Path, index: int, begin: Fraction) -> Generator[np.ndarray]:
        """Yield int32 [samples, channels] from `begin` on; gaps become silence."""
        layout, rate, done = self.stream.cctx.layout, self.rate, 0
        with open_media(path) as source:
            for stream in source.streams:
                stream.discard = Discard.default if stream.index == index else Discard.all
            track = source.streams[index]
            timeline = Timeline(track, cache(partial(_joins_of, path)))
            # A decoder needs a few packets before its sound is right.
            packets = dropwhile(
                lambda packet: packet.pts is not None and packet.pts * packet.time_base < begin - 1,
                timeline.repair(timeline.demux()),
            )
            # A resampler takes one format, and broadcasts switch between stereo and 5.1.
            for form, run in groupby(self._decoded(packets, begin), _format_of):
                for place, frame in enumerate(self._resampled(run, begin) if form else ()):
                    gap = 0
                    if frame.pts is not None and frame.time_base is not None:
                        gap = round((frame.pts * frame.time_base - begin) * rate) - done
                    # One lost packet is shorter than GAP, and all later sound would come early.
                    least = GAP * rate if place else 0
                    # At a join, sound that outlasts its video would make all later sound late.
                    overlaps = gap < -GAP * rate and may_jump(track)
                    gap = 0 if done and gap < least and not overlaps else gap
                    for left in range(gap, 0, -rate):
                        yield np.zeros((min(left, rate), layout.nb_channels), np.int32)
                    if frame.samples + gap > 0:
                        yield frame.to_ndarray().reshape(frame.samples, -1)[max(0, -gap) :]
                        done += frame.samples + gap

    def _decoded(
        self, packets: Iterator[av.Packet], begin: Fraction
    ) -> Iterator[av.AudioFrame | None]:
        """Yield the packets' frames, and None where something is lost."""
        while True:
            packet = None
            try:
                if (packet := next(packets, None)) is None:
                    return
                frames: Any = packet.decode()
                yield from frames
                if not packet.is_corrupt:
                    continue
            except MemoryError:  # PyAV's is an FFmpegError too, but no fault of the file
                raise
            except av.error.FFmpegError:
                pass
            self._note_damage(packet, begin)
            yield None

    def _resampled(self, frames: Iterable[Any], begin: Fraction) -> Iterator[av.AudioFrame]:
        """Yield frames of one format in the track's; a damaged header can name a wrong one."""
        resampler, frame = av.AudioResampler("s32", self.stream.cctx.layout, self.rate), None
        try:
            for frame in chain(frames, [None]):
                yield from resampler.resample(frame)
        except MemoryError:
            raise
        except av.error.FFmpegError, ValueError:
            self._note_damage(frame, begin)

    def _note_damage(self, part: av.Packet | av.AudioFrame | None, begin: Fraction) -> None:
        """Tell of the first damage from `begin` on."""
        seconds = Fraction(self.written, self.rate)
        if part is not None and part.pts is not None and part.time_base is not None:
            seconds = part.pts * part.time_base - begin
        if seconds >= 0 and not self.is_damaged:
            self.is_damaged = True
            self.notes.append(
                f"sound track {self.number} is damaged, first at {float(seconds):.1f} s: what does "
                "not decode is silent"
            )


def _joins_of(path: Path) -> list[Join]:
    """Return where a file's video goes on with another clock, as far as it can be read."""
    with VideoDecoder(path).open() as stream:
        timeline = Timeline(stream)
        with suppress(av.error.FFmpegError):
            for _ in timeline.repair(timeline.demux()):
                pass
    return timeline.joins


def _format_of(frame: av.AudioFrame | None) -> tuple[str, str, int] | None:
    return (frame.format.name, frame.layout.name, frame.sample_rate) if frame else None
