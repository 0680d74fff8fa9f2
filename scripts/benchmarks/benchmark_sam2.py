"""Compare our tracking with transformers' SAM 2 at its defaults: CPU seconds a frame, and J&F.

Usage: python scripts/benchmarks/benchmark_sam2.py FRAMES MASKS [--count 16] [--step 1]

FRAMES and MASKS are the folders of one DAVIS video. Both trackers start from the true box of
object 1. The default gets slower until its memory is full, from the eighth frame on.
"""

import json
from pathlib import Path
from time import process_time

import numpy as np
import torch
import typer
from PIL import Image
from transformers import Sam2VideoModel, Sam2VideoProcessor

from losh.core.media.j_and_f import j_and_f
from losh.core.media.masks import box_of, encode_mask
from losh.core.params import ZeroShotParams
from losh.networks.pretrained.weights import find_weights
from losh.video_tool.candidates.candidate import FoundObject
from losh.video_tool.predict.clips import ArrayClip
from losh.video_tool.pretrained.prompts import Prompt
from losh.video_tool.pretrained.sam2 import load_sam2
from losh.video_tool.tracking.track import track


def main(frames: Path, masks: Path, count: int = 16, step: int = 1) -> None:
    """Print the time and the score of both trackers as JSON."""
    images, labels = (
        np.stack([np.array(Image.open(file)) for file in sorted(folder.iterdir())[::step][:count]])
        for folder in (frames, masks)
    )
    clip, truths = ArrayClip(images), labels == 1
    box, params, cpu = box_of(encode_mask(truths[0])), ZeroShotParams(), torch.device("cpu")
    sam, weights = load_sam2(params, cpu), find_weights(params.sam2)
    model, processor = weights.network(Sam2VideoModel, cpu), weights.load(Sam2VideoProcessor)

    def ours() -> list[np.ndarray]:
        (tracked,) = track(sam, clip, [[Prompt(0, box)]], params.sam2_step)
        return [FoundObject.of(1, mask).mask(clip.size) for mask in tracked]

    def default() -> list[np.ndarray]:
        session = processor.init_video_session(video=list(images))
        processor.add_inputs_to_inference_session(session, 0, [1], input_boxes=[[list(box)]])
        return [
            processor.post_process_masks([output.pred_masks], [clip.size])[0][0, 0].numpy()
            for output in model.propagate_in_video_iterator(session, start_frame_idx=0)
        ]

    results: dict[str, object] = {"video": frames.name, "frames": clip.count, "step": step}
    for tracker in ours, default:
        start = process_time()
        found = tracker()
        results[tracker.__name__] = {
            "cpu_seconds_per_frame": round((process_time() - start) / clip.count, 2),
            "j_and_f": round(float(np.mean(list(map(j_and_f, found, truths)))), 4),
        }
    print(json.dumps(results, indent=2))


if __name__ == "__main__":
    typer.run(main)
