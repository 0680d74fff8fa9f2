"""`losh flow`: a clip's optical flow as a video."""

from itertools import pairwise
from pathlib import Path

import numpy as np

from losh.core.media.drawing import flow_to_rgb
from losh.core.media.resizing import network_size, resize_frame
from losh.core.params import FlowParams
from losh.core.runtime.manifests import write_manifest
from losh.core.runtime.progress import Progress
from losh.data.flow.names import new_method
from losh.errors import UserError
from losh.video_tool.predict.clips import open_clip
from losh.video_tool.predict.outputs import OutputPaths
from losh.video_tool.predict.video import video_writer


def show_flow(path: Path, out: Path, params: FlowParams, overwrite: bool = False) -> None:
    """Draw the flow from each frame of a clip to the next as colours, next to the frames.

    Hue is the direction, saturation the speed. The video has the clip's times and sound. Prints the
    number of pairs, the size at which the method ran, and the mean length in its pixels.

    Args:
        overwrite: also replace a video that was edited, or that another program wrote.

    Raises:
        UserError: the clip cannot be read, has one frame alone, or `out` cannot be written.
    """
    OutputPaths(out, overwrite=overwrite).check(path)
    clip = open_clip(path)
    if clip.count < 2:
        raise UserError(f"{path} has one frame", "Flow needs two")
    estimator = new_method(params)
    size = network_size(*clip.size, params.short_side, 10**6)
    lengths = []
    with video_writer(out, clip) as writer:
        pairs = pairwise(clip.frames())
        for before, after in Progress(pairs, total=clip.count - 1, unit="pair"):
            first, second = (resize_frame(frame.image, size) for frame in (before, after))
            flow = estimator.estimate(first[None], second[None])[0]
            lengths.append(np.hypot(*flow).mean())
            writer.write(np.concatenate([first, flow_to_rgb(flow)], axis=1), before)
    write_manifest(out)
    height, width = size
    print(f"{len(lengths)} pairs at {width} x {height}, mean length {np.mean(lengths):.2f} px")
    notes = [*clip.notes, *writer.notes]
    if params.has_weights and params.checkpoint == "embedded":
        notes.append(
            "flow.checkpoint embedded knows generated clips only; for real video use 'things'"
        )
    for note in notes:
        print(f"note: {note}")
    print(f"wrote {out}")
