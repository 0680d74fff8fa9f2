"""A picture of the optical flow along which a training kept its features consistent."""

from contextlib import suppress
from pathlib import Path

import cv2
import numpy as np

from losh.core.media.drawing import flow_to_rgb
from losh.core.media.resizing import resize_frame
from losh.core.media.stores import FlowStore, FrameStore
from losh.errors import UserError
from losh.report.charts import jpeg_uri

_HEIGHT = 160


def flow_pictures(data: Path, dataset: str) -> list[tuple[str, str]]:
    """Return a training frame and its flow, each a caption and a data URI; [] without flow."""
    with suppress(UserError):  # a clone may have pulled the scores alone
        frames, flows = FrameStore(data / "frames" / dataset), FlowStore(data / "flow" / dataset)
        for video, row in sorted(flows.videos.items()):
            if row["pairs"]:
                source, target = row["pairs"][0]
                frame, flow = frames.frame(video, source), flows.flow(video, source, target)
                return [
                    (f"a training clip, frame {source}", _data_uri(frame)),
                    (f"its flow to frame {target}; hue is direction", _data_uri(flow_to_rgb(flow))),
                ]
    return []


def _data_uri(image: np.ndarray) -> str:
    size = _HEIGHT, max(1, round(_HEIGHT * image.shape[1] / image.shape[0]))
    jpeg = cv2.imencode(".jpg", resize_frame(image, size)[..., ::-1])[1].tobytes()
    return jpeg_uri(jpeg)
