"""Run the stages of the working folder's dvc.yaml, or one, without DVC or watching.

Usage: python clean_run.py [STAGE], in a copy of a project that has no scratch/.
"""

import os
import runpy
import sys
from contextlib import nullcontext
from pathlib import Path

ORDER = ("download", "extract_frames", "compute_flow", "parse_text", "compute_features")
ORDER += ("find_candidates", "train_data", "train", "evaluate")

if __name__ == "__main__":
    sys.path[0] = os.path.abspath("src")
    from losh.core.configuration import load_params, read_yaml
    from losh.core.stage import entry

    entry.watched = nullcontext
    graph, commands = read_yaml(Path("dvc.yaml"))["stages"], []
    for name in filter(graph.__contains__, ORDER):
        each = [[name, dataset] for dataset in load_params().datasets]
        commands += each if "foreach" in graph[name] else [[name]]
    for name, *arguments in [sys.argv[1:]] if sys.argv[1:] else commands:
        sys.argv = [f"stages/{name}.py", *arguments]
        runpy.run_path(sys.argv[0], run_name="__main__")
