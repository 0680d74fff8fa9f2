"""Score the trained model with "a person" for every sentence, to show what the text is worth.

After `dvc repro`:

    python scripts/scores/score_without_text.py OUT.json

With --shuffled, each row gets the sentence of a random row of its split instead.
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


def shuffled(texts: pd.DataFrame) -> pd.DataFrame:
    """Return the table with its long and short texts permuted together, within each split."""
    texts, columns = texts.copy(), ["text", "short_text"]
    for rows in texts.groupby("split").groups.values():
        texts.loc[rows, columns] = (
            texts.loc[rows, columns].sample(frac=1, random_state=0).to_numpy()
        )
    return texts


def main() -> None:
    """Evaluate in a temporary data/ that links to the real one, except for the texts."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("out", type=Path)
    parser.add_argument("--shuffled", action="store_true")
    arguments, params, scores = parser.parse_args(), load_params(), {}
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
            same = texts.assign(text=TEXT, short_text=TEXT)
            (shuffled(texts) if arguments.shuffled else same).to_csv(root / file, index=False)
            scores[name] = evaluate(name, options, root, root / "metrics", scratch=root / "scratch")
    write_json(arguments.out, scores)


if __name__ == "__main__":
    with one_line_errors():
        main()
