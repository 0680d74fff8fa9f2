"""Score each model by the two steps of the stage evaluate, and show the comparison."""

import sys
from collections.abc import Sequence
from contextlib import redirect_stdout
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pandas as pd

from losh.core.media.stores import FrameStore
from losh.core.params import FramesParams, Params, ShortTextParams
from losh.core.params.zero_shot_models import MODELS
from losh.core.reuse.dvc_files import project_params
from losh.core.runtime.distributed import Processes
from losh.core.runtime.machine import keep_freed_memory, pick_device
from losh.core.runtime.progress import without_status
from losh.errors import UserError
from losh.evaluate.bootstrap import read_table
from losh.evaluate.evaluation import score_model
from losh.evaluate.request import Request
from losh.evaluate.result_files import scores_of, write_rows
from losh.evaluate.setup import DatasetSetup
from losh.evaluate.untrained import without_outputs
from losh.experiments.score.comparison import Comparison, Run, compare
from losh.experiments.score.datasets import Dataset, find_datasets
from losh.experiments.score.models import Candidate, find_candidate
from losh.experiments.score.tables import require_outputs, screen, write_output
from losh.model_kinds import kind_of
from losh.networks.losh.header import CHOOSES_FOR, FALLBACK, GIVEN_MASKS, SHORT_TEXT_MODE


def score_models(
    folder: Path | None, names: Sequence[str], outputs: Sequence[Path], overwrite: bool
) -> None:
    """Run `losh score`: the tables go to stdout and to `outputs`, all else to stderr.

    Raises:
        UserError: a model or the data cannot be used, or an output would replace the user's work.
    """
    require_outputs(outputs, overwrite)
    keep_freed_memory()
    params, datasets = find_datasets(folder)
    comparisons: list[Comparison] = []
    with (
        TemporaryDirectory(prefix="losh-") as copies,
        redirect_stdout(sys.stderr),
        without_status(),
    ):
        models = [find_candidate(name, Path(copies)) for name in dict.fromkeys(names)]
        for dataset in datasets:
            with dataset.opened() as has_masks:
                if has_masks:
                    ready = [one.on(dataset.given.kind, params, Path(copies)) for one in models]
                    runs = _score(dataset, ready, params, has_others=len(datasets) > 1)
                    comparisons += compare(dataset.name, runs)
                elif len(datasets) > 1:
                    print(f"note: {dataset.name} is left out, as it has no public test masks")
    if not comparisons:
        raise UserError(
            f"{', '.join(one.name for one in datasets)}: only training videos have masks",
            "Put some videos into the split test. `dvc repro` writes a benchmark's submission",
        )
    print("\n\n".join(screen(one, params.evaluate) for one in comparisons))
    for path in outputs:
        write_output(path, comparisons)
        print(f"wrote {path}", file=sys.stderr)


def _score(
    dataset: Dataset, models: list[Candidate], params: Params, has_others: bool
) -> list[Run]:
    # One table needs one protocol, and the stage scores a model of my_videos by J and F.
    whole = any(
        FALLBACK in one.config or one.config.get(GIVEN_MASKS, {}).get("whole_videos")
        for one in models
    )
    prepare, runs = cache(dataset.prepare), []
    for number, model in enumerate(models, 1):
        root = prepare(*_inputs_of(model.config, dataset, params))
        print(f"{model.name} (model {number} of {len(models)})")
        # The stages read a null otherwise than `losh predict`, whose masks these two are known by.
        is_ready = model.name in MODELS or FALLBACK in model.config
        request = Request(
            model.path,
            model.config,
            params.zero_shot.for_own_video() if is_ready else params.zero_shot,
            scratch=dataset.scratch,
            has_others=has_others,
            keeps=True,
            whole_videos=whole,
            sections=_sections_of(model.config),
        )
        section = params.evaluate.model_copy(update={"untrained": False, "epoch": None})
        store, alone = FrameStore(root / "frames" / dataset.name), Processes(0, 1, pick_device())
        with without_outputs(DatasetSetup(store, root, section, alone, root)) as data:
            setup, result = kind_of(model.path).part("scorer", score_model)(data, request)
            write_rows(table := data.out / "expressions.csv", result.rows)
            run = Run(model, scores_of(setup, result), read_table(table))
        timed = {row.video: row for row in result.rows if row.seconds is not None}
        # The median, since the first video also loads the networks.
        run.seconds = pd.Series([row.seconds for row in timed.values()], dtype=float).median()
        run.had_cache = any(row.had_cache for row in timed.values())
        run.split = {video: row["split"] for video, row in store.videos.items()}
        runs.append(run)
    return runs


def _inputs_of(
    config: dict[str, Any], dataset: Dataset, params: Params
) -> tuple[FramesParams, ShortTextParams]:
    """Return the project's frames and short texts, changed where a model was trained on others."""
    frames, texts = dataset.frames, params.short_text
    if "window" in config and CHOOSES_FOR not in config and dataset.has_windows:
        frames = frames.model_copy(update={"window": config["window"]})
    if FALLBACK in config and not params.fallback_model:  # it picks its own scale
        frames = frames.model_copy(update={"short_side": None})
    return frames, texts.model_copy(update={"mode": config.get(SHORT_TEXT_MODE, texts.mode)})


def _sections_of(config: dict[str, Any]) -> dict[str, Any]:
    """Return the values under which the stage evaluate would run a model's code."""
    values = project_params()
    return {
        "model": {**values.get("model", {}), "base": config.get("model", {}).get("base", "")},
        "train": {**values.get("train", {}), "fallback": FALLBACK in config},
    }
