"""Compare a pretrained network on single frames in two checkouts: CPU seconds and peak memory.

    python scripts/benchmarks/benchmark_frames.py OTHER dinov2 --side 320
    python scripts/benchmarks/benchmark_frames.py OTHER detr --sizes 40 --frames 40

dinov2 is the encoder of the stage compute_features, and detr the detector of losh_sam2. Frames are
random, and each further size is 16 px wider. Loading is not timed.
"""

import argparse
import os
import resource
import subprocess
import sys
from pathlib import Path
from time import process_time

DINOV2 = "facebook/dinov2-small@ed25f3a31f01632728cabb09d1542f84ab7b0056"


def work(given: argparse.Namespace) -> None:
    """Print the seconds of all frames and the peak memory in MB."""
    import numpy as np
    import torch

    from losh.core.params import BackboneParams, ZeroShotParams
    from losh.core.runtime.machine import keep_freed_memory
    from losh.networks.pretrained.frozen.recipe import VisionRecipe
    from losh.networks.pretrained.frozen.vision import FrameEncoders, normalised
    from losh.video_tool.pretrained.detectors import load_class_detector

    keep_freed_memory()  # as the stages do
    cpu, random, seconds = torch.device("cpu"), np.random.default_rng(0), 0.0
    encoders = FrameEncoders(VisionRecipe(BackboneParams(name="dinov2", checkpoint=DINOV2)))
    for i in range(-1, given.frames):  # the first loads the network
        width = given.side * 4 // 3 + 16 * (max(i, 0) % given.sizes)
        image, since = random.integers(0, 256, (given.side, width, 3), np.uint8), process_time()
        if given.network == "dinov2":
            encoders.encode(normalised(image, cpu))
        else:
            load_class_detector(ZeroShotParams().class_detector, cpu).detect(image, 0.5)
        seconds += (process_time() - since) * (i >= 0)
    print(seconds, resource.getrusage(resource.RUSAGE_SELF).ru_maxrss // 1024)


def main() -> None:
    """Measure this checkout and the other, and print both with their ratios."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("other", type=Path)
    parser.add_argument("network", choices=("dinov2", "detr"))
    for name, default in {"side": 320, "sizes": 1, "frames": 30}.items():
        parser.add_argument(f"--{name}", type=int, default=default)
    parser.add_argument("--worker", action="store_true", help=argparse.SUPPRESS)
    given, found = parser.parse_args(), []
    if given.worker:
        return work(given)
    if not (given.other / "src/losh").is_dir():
        parser.error(f"{given.other} is not a checkout: it has no src/losh")
    for root in Path(__file__).resolve().parents[2], given.other.resolve():
        env = os.environ | {"PYTHONPATH": str(root / "src"), "OMP_NUM_THREADS": "1"}
        said = subprocess.check_output([sys.executable, *sys.argv, "--worker"], env=env)
        found.append(map(float, said.split()))
    for name, this, other in zip(("CPU seconds", "peak MB"), *found, strict=True):
        print(f"{name}: {this:.1f} / {other:.1f} = {this / other:.2f}")


if __name__ == "__main__":
    main()
