"""Copy a clip's sound tracks into a video that is being written, exact to the sample."""

from collections.abc import Generator, Iterable
from fractions import Fraction
from itertools import chain, dropwhile
from pathlib import Path
from typing import Any

import av
import numpy as np
from av.stream import Discard

from losh.errors import reason

PCM = "pcm_s16le"
GAP = Fraction(1, 20)
"""Seconds from which a jump in a track's times is silence, and not their rounding (our choice)."""


class SoundTrack:
    """Encodes one track step by step. Damage ends the track, not the work.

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
        layout = track.layout.name if codec == PCM else "stereo"
        layout = {1: "mono", 2: "stereo"}.get(track.layout.nb_channels, layout)  # often unnamed
        if codec == PCM and (
            track.format.name.startswith("s32") or str(track.name).startswith("pcm_f")
        ):
            codec = "pcm_s24le"
        rates = av.Codec(codec, "w").audio_rates or [track.sample_rate]
        self.rate = track.sample_rate if track.sample_rate in rates else 48000
        stream = container.add_stream(codec, rate=self.rate, layout=layout)
        assert isinstance(stream, av.AudioStream)
        stream.disposition = track.disposition
        stream.metadata.update({k: v for k, v in track.metadata.items() if k == "language"})
        self.container, self.stream, self.notes = container, stream, notes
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
            frame = av.AudioFrame.from_ndarray(samples.reshape(1, -1), "s32", self.stream.layout)
            frame.sample_rate, frame.time_base = self.rate, Fraction(1, self.rate)
            frame.pts, self.written = self.written, self.written + len(samples)
            self.container.mux(self.stream.encode(frame))

    def _read(self, path: Path, index: int, begin: Fraction) -> Generator[np.ndarray]:
        """Yield int32 [samples, channels] from `begin` on; gaps become silence."""
        layout, rate, done = self.stream.layout, self.rate, 0
        resampler = av.AudioResampler("s32", layout, rate)
        with av.open(str(path), metadata_errors="ignore") as source:
            for stream in source.streams:
                stream.discard = Discard.default if stream.index == index else Discard.all
            # A decoder needs a few packets before its sound is right.
            packets = dropwhile(
                lambda packet: packet.pts is not None and packet.pts * packet.time_base < begin - 1,
                source.demux(source.streams[index]),
            )
            decoded: Iterable[Any] = chain(
                (frame for packet in packets for frame in packet.decode()), [None]
            )
            try:
                for frame in chain.from_iterable(map(resampler.resample, decoded)):
                    gap = 0
                    if frame.pts is not None and frame.time_base is not None:
                        gap = round((frame.pts * frame.time_base - begin) * rate) - done
                    gap = 0 if done and gap < GAP * rate else gap
                    for left in range(gap, 0, -rate):
                        yield np.zeros((min(left, rate), layout.nb_channels), np.int32)
                    if frame.samples + gap > 0:
                        yield frame.to_ndarray().reshape(frame.samples, -1)[max(0, -gap) :]
                        done += frame.samples + gap
            except (av.error.FFmpegError, ValueError) as error:
                self.notes.append(f"the sound is damaged ({reason(error)}): it ends early")
