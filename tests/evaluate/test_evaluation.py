"""The stage from stored data to its files: options, kinds of expression, tables and plots."""

import csv
import json
from pathlib import Path
from unittest.mock import patch

import numpy as np
import pandas as pd
import pytest
from fixtures.tiny_training import TINY_SHAPES, store_dataset, tiny_params

from losh.commands.summary import print_summary
from losh.core.params import MovingShapesParams
from losh.core.runtime.files import quoted
from losh.errors import UserError
from losh.evaluate.bootstrap import read_table
from losh.evaluate.evaluation import evaluate
from losh.evaluate.oracles import GROUPS
from losh.evaluate.result_files import write_plots, write_rows
from losh.evaluate.setup import ExpressionRow
from losh.networks.losh.checkpoint import load_model, save_model


def table_of(data: Path, model: Path, **changes: object) -> pd.DataFrame:
    """Evaluate with `changes` of the section; the table of samples."""
    params = tiny_params(evaluate__pictures=0, **changes).evaluate
    evaluate("tiny", params, data, data / "metrics", model)
    return pd.read_csv(data / "evaluate" / "tiny" / "expressions.csv")


def test_a_model_is_scored_with_the_filter_it_was_trained_with(copied_data, tmp_path, untrained):
    network, config = load_model(untrained)
    scores = []
    for name in ("area", "pil_bilinear"):
        save_model(tmp_path / name, network, {**config, "short_side": 40, "resize_filter": name})
        scores.append(table_of(copied_data, tmp_path / name)["score"].tolist())
    assert scores[0] != scores[1]


def test_scored_and_skipped_samples_add_up(copied_data, untrained, capsys):
    """Samples of one window are lost together, and each counts."""
    whole = table_of(copied_data, untrained)
    broken = whole["video"][0]
    lost = (whole["video"] == broken).sum()
    path = copied_data / "frames" / "tiny" / f"{quoted(broken)}.zip"
    path.unlink()
    path.write_bytes(b"no zip")
    capsys.readouterr()
    left = table_of(copied_data, untrained, evaluate__on_error="skip")
    assert len(left) == len(whole) - lost and broken not in set(left["video"])
    metrics = json.loads((copied_data / "metrics" / "eval" / "tiny.json").read_text())
    assert (metrics["samples"], metrics["skipped"]) == (len(left), lost)
    assert capsys.readouterr().out.count("skipped: ") == lost
    with pytest.raises(UserError):
        table_of(copied_data, untrained)


@pytest.fixture(scope="module")
def scored(untrained: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder with data/ and metrics/ after an evaluation of MovingShapes."""
    root = tmp_path_factory.mktemp("kinds")
    shapes = TINY_SHAPES | {"seed": 0, "train_videos": 1, "test_videos": 4}
    store_dataset(root, root / "data", "shapes", MovingShapesParams(**shapes))
    params = tiny_params(evaluate__pictures=0).evaluate
    with patch("losh.evaluate.bootstrap.FEWEST_CLIPS", 2):
        evaluate("shapes", params, root / "data", root / "metrics", untrained)
    return root


def test_moving_shapes_is_scored_by_kind_of_expression(scored: Path) -> None:
    metrics = json.loads((scored / "metrics" / "eval" / "shapes.json").read_text())
    table = pd.read_csv(scored / "data" / "evaluate" / "shapes" / "expressions.csv")
    truth = pd.read_csv(scored / "data" / "raw" / "shapes" / "text_annotations/short_texts.csv")
    kinds = truth.set_index(["video_id", "query"])["kind"].to_dict()
    for row in table.itertuples():
        kind = kinds[row.video, row.text]
        assert row.kind == kind or (kind == "ambiguous" and row.kind in GROUPS["ambiguous"])
    assert metrics["kinds"].keys() >= {"looks", "ambiguous"}
    for group, scores in metrics["kinds"].items():
        members = table[table["kind"].isin(GROUPS[group])]
        assert len(members) == scores["samples"]
        assert members["iou"].mean() == pytest.approx(scores["mean_iou"], abs=1e-4)
        if members["video"].nunique() > 1:  # of one clip there is none
            interval = scores["mean_iou_interval"]
            assert interval["low"] <= scores["mean_iou"] <= interval["high"]
    # The single-frame guess is right wherever one frame tells.
    guess = {k: v["trivial"]["best_single_frame_guess"] for k, v in metrics["kinds"].items()}
    assert guess["looks"] == 1 and 0.2 <= guess["motion"] <= 0.5
    weights = [metrics["kinds"][group]["samples"] for group in ("looks", "ambiguous")]
    whole = np.average([guess["looks"], guess["ambiguous"]], weights=weights)
    found = metrics["trivial"]["best_single_frame_guess"]["mean_iou"]
    assert found == pytest.approx(whole, abs=1e-4)


def test_the_main_scores_have_a_file_of_their_own(scored: Path) -> None:
    scores, main = (
        json.loads((scored / "metrics" / part / "shapes.json").read_text())
        for part in ("eval", "main")
    )
    keys = ("mean_iou", "overall_iou", "map_all_queries")
    about = {"split": "test", "scored_samples": scores["scored_samples"]}
    assert main == {"main": {"shapes": {key: scores[key] for key in keys} | about}}


def test_summary_shows_interval_and_kinds(scored: Path, capsys, monkeypatch) -> None:
    metrics = json.loads((scored / "metrics" / "eval" / "shapes.json").read_text())
    params = Path("params.yaml").read_text().replace("- moving_shapes", "- shapes")
    monkeypatch.chdir(scored)
    Path("params.yaml").write_text(params.replace("  moving_shapes:", "  shapes:", 1))
    Path("metrics/eval/other.json").write_text("{}")  # of an earlier params.yaml
    print_summary()
    shown = capsys.readouterr().out
    interval, looks = metrics["mean_iou_interval"], metrics["kinds"]["looks"]
    line = f"mean_iou {metrics['mean_iou']:.3f} ({interval['low']:.3f}, {interval['high']:.3f})"
    assert line in shown
    (row,) = [line for line in shown.splitlines() if line.startswith("identified by appearance")]
    assert row.split()[3:5] == [str(looks["samples"]), f"{looks['mean_iou']:.3f}"]
    assert row.split()[-1] == "1.000"  # the oracle stands last
    print_summary(brief=True)
    brief = capsys.readouterr().out
    assert line in brief and f"{metrics['overall_iou']:.3f}" in brief
    # The default's run adds six lines: what LoSh adds, and where the report is.
    assert brief.count("\n") + 6 < 24 and max(map(len, brief.splitlines())) <= 80


def test_rows_are_written_in_one_order_and_read_back(tmp_path: Path) -> None:
    text = 'the "red" one, left\nof it'
    rows = [
        ExpressionRow(video, "", "1", "3", frame, 1, text, "the red one", 0.25, **scores)
        for video, frame, scores in (
            ("b", 3, {"iou": 1 / 3, "intersection": 7, "union": 21}),
            ("a", 10, {"iou": 0.5}),
            ("a", 9, {"iou": np.float64(1.0)}),
            ("c", None, {"j_and_f": 0.75}),
        )
    ]
    write_rows(tmp_path / "one.csv", rows)
    write_rows(tmp_path / "two.csv", rows[::-1])
    assert (tmp_path / "one.csv").read_bytes() == (tmp_path / "two.csv").read_bytes()
    with (tmp_path / "one.csv").open(newline="", encoding="utf-8") as file:
        read = list(csv.DictReader(file))
    assert [(line["video"], line["frame"], line["iou"]) for line in read] == [
        ("a", "9", "1.000000"),
        ("a", "10", "0.500000"),
        ("b", "3", "0.333333"),
        ("c", "", ""),
    ]
    assert read[0]["text"] == text
    assert (read[2]["intersection"], read[3]["j_and_f"], read[3]["j"]) == ("7", "0.750000", "")


def test_the_plots_count_what_is_there(tmp_path: Path) -> None:
    write_plots(tmp_path, [0.0, 0.5, 0.75, 3 / 20, 1.0, 1.0])
    precision = pd.read_csv(tmp_path / "precision.csv")
    assert precision["threshold"].tolist() == [k / 100 for k in range(50, 100, 5)]
    # Strictly greater: 0.5 and 0.75 are not over their own thresholds.
    assert precision["precision"].tolist() == pytest.approx([0.5] * 5 + [2 / 6] * 5, abs=1e-6)
    histogram = pd.read_csv(tmp_path / "iou_histogram.csv", index_col="iou")["count"]
    assert len(histogram) == 20
    expected = {0.025: 1, 0.175: 1, 0.525: 1, 0.775: 1, 0.975: 2}
    assert histogram[histogram > 0].to_dict() == expected
    write_plots(tmp_path, [])  # DVC expects the files
    assert (tmp_path / "precision.csv").read_text() == "threshold,precision\n"
    assert (tmp_path / "iou_histogram.csv").read_text() == "iou,count\n"


def test_a_sentence_is_no_formula_in_a_spreadsheet(tmp_path: Path) -> None:
    path = tmp_path / "expressions.csv"
    write_rows(path, [ExpressionRow("-abc", "", "1", "1", 0, 1, "=1+1", "@dog", 0.5)])
    columns = ["video", "text", "short_text"]
    assert pd.read_csv(path).loc[0, columns].tolist() == ["'-abc", "'=1+1", "'@dog"]
    assert read_table(path).loc[0, columns].tolist() == ["-abc", "=1+1", "@dog"]


def test_another_input_size_and_a_kept_epoch_are_scored_and_marked(
    copied_data, tmp_path, untrained
):
    network, config = load_model(untrained)
    save_model(best := tmp_path / "model.safetensors", network, config)
    save_model(tmp_path / "epoch_2.safetensors", network, config | {"short_side": 40})
    main = copied_data / "metrics/main/tiny.json"
    plain = table_of(copied_data, best, evaluate__short_side=config["short_side"])
    assert "scored_with" not in main.read_text()
    smaller = table_of(copied_data, best, evaluate__short_side=40)
    assert "input of 40 by" in main.read_text() and not smaller.equals(plain)
    assert table_of(copied_data, best, evaluate__epoch=2).equals(smaller)
    assert "epoch 2" in main.read_text()
    with pytest.raises(UserError, match=r"epoch is 1, .* null, last, 2\. train.keep_every"):
        table_of(copied_data, best, evaluate__epoch=1)
