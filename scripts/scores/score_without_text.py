"""Score the trained model with "a person" for every sentence, to show what the text is worth.

After `dvc repro`:

    python scripts/scores/score_without_text.py OUT.json

OUT.json gets the scores of each dataset of params.yaml. The workflow's outputs stay as they are.
"""

import argparse
from pathlib import Path
from tempfile import TemporaryDirectory

import pandas as pd

from losh.core.configuration import load_params
from losh.core.runtime.files import write_json
from losh.errors import one_line_errors
from losh.evaluate.evaluation import evaluate

TEXT = "a person"


def main() -> None:
    """Evaluate in a temporary data/ that links to the real one, except for the texts."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("out", type=Path)
    out, params, scores = parser.parse_args().out, load_params(), {}
    options = params.evaluate.model_copy(
        update={"trivial": False, "untrained": False, "pictures": 0, "write_masks": False}
    )
    with TemporaryDirectory() as folder:
        root = Path(folder)
        for name in ("frames", "model"):
            (root / name).symlink_to(Path("data", name).resolve())
        (root / "short_text").mkdir()
        for name in params.datasets:
            file = Path("short_text", f"{name}.csv")
            texts = pd.read_csv("data" / file, dtype=str, keep_default_na=False)
            texts.assign(text=TEXT, short_text=TEXT).to_csv(root / file, index=False)
            scores[name] = evaluate(name, options, root, root / "metrics", scratch=root / "scratch")
    write_json(out, scores)


if __name__ == "__main__":
    with one_line_errors():
        main()
