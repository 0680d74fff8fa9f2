"""The table of LoSh's gain on JHMDB follows from the kept samples, and from the planned runs."""

import runpy
import shutil

import pandas as pd
import pytest
from fixtures.dataset_fixtures import one_line_error
from fixtures.repository import ROOT
from scipy import stats

from losh.core.dotted import flat, with_values
from losh.core.params.no_effect import unread_keys
from losh.core.recipes import recipe_values
from losh.evaluate.bootstrap import read_table
from losh.experiments.runs import Experiment

SCRIPT = runpy.run_path(str(ROOT / "scripts/scores/record_jhmdb.py"))
FOLDER = SCRIPT["FOLDER"]


def test_the_runs_are_those_of_the_plan():
    tuning, runs = (pd.read_csv(FOLDER / f"{name}.csv") for name in ("tuning", "runs"))
    assert tuning.groupby("changes")["seed"].agg(list).tolist() == [[0, 1]] * 3
    seeds = runs.groupby("row")["seed"].agg(list)
    assert seeds.to_dict() == {row: [11, 12, 13, 14, 15] for row in SCRIPT["_TESTED"]}
    best = tuning.groupby("changes")["pairs_mean_iou"].mean().idxmax()
    for changes in runs.loc[runs["row"] == "base", "changes"]:
        rates = ([one for one in text.split() if "rate=" in one] for text in (changes, best))
        assert next(rates) == next(rates)


def test_the_runs_on_the_dev_half_are_those_of_its_plan():
    runs = pd.read_csv(FOLDER / "swapped/runs.csv")
    seeds = runs.groupby("row")["seed"].agg(list).to_dict()
    assert seeds == {row: [11, 12, 13, 14, 15] for row in ("base", "augmentation", "short", "all")}
    assert (runs["changes"].str.count("split=swapped") == 2).all()


def test_the_halves_score_each_clip_once_and_share_no_source_video():
    test, dev = (
        read_table(half / "samples/all_11_jhmdb_sentences.csv.xz")
        for half in (FOLDER, FOLDER / "swapped")
    )
    assert (test["video"].nunique(), dev["video"].nunique()) == (467, 461)
    assert {*test["sources"]}.isdisjoint(dev["sources"])


@pytest.mark.parametrize(("half", "sentences"), [("", 2716), ("swapped", 2988)])
def test_each_runs_scores_are_those_of_its_samples(half, sentences):
    for run in pd.read_csv(FOLDER / half / "runs.csv").itertuples():
        pairs, clips = (
            read_table(FOLDER / half / f"samples/{run.row}_{run.seed}_jhmdb_{name}.csv.xz")
            for name in ("pairs", "sentences")
        )
        right = pairs.groupby("expression_set")["right_object"]
        assert right.size().tolist() == [sentences] * 2
        found = [*right.mean(), (clips["intersection"] / clips["union"]).mean()]
        recorded = [run.right_other_action, run.right_same_action, run.mean_iou]
        assert found == pytest.approx(recorded, abs=1e-4)


@pytest.mark.integration
@pytest.mark.parametrize("function", ["gain", "_cues", "_controls", "_halves"])
def test_the_command_gives_the_recorded_table(function):
    recorded = pd.read_csv(FOLDER / f"{function.lstrip('_')}.csv")
    pd.testing.assert_frame_equal(SCRIPT[function](FOLDER), recorded, atol=2e-4)


def test_the_gain_by_cue_on_both_halves_is_the_recorded_one():
    recorded = pd.read_csv(FOLDER / "cues_of_both.csv")
    pd.testing.assert_frame_equal(SCRIPT["_cues"](FOLDER, FOLDER / "swapped"), recorded, atol=1e-6)


def test_the_pooled_table_follows_the_plan():
    table = pd.read_csv(FOLDER / "halves.csv").set_index(["half", "score", "against", "row"])
    table = table.sort_index()
    runs = {half: pd.read_csv(FOLDER / half / "runs.csv") for half in ("", "swapped")}
    for score in ("right_same_action", "right_other_action"):
        test, dev = (one.pivot(index="seed", columns="row", values=score) for one in runs.values())
        pooled, found = (1358 * test + 1494 * dev) / 2852, table.loc["both", score, "base"]
        for row in ("augmentation", "short", "all"):
            assert found.loc[row, "mean"] == pytest.approx(pooled[row].mean(), abs=1e-4)
            p = stats.ttest_rel(pooled[row], pooled["base"]).pvalue
            assert found.loc[row, "p_seeds"] == pytest.approx(p, rel=0.1)
        assert found["holm_seeds"].min() == pytest.approx(min(1, 3 * found["p_seeds"].min()), 1e-3)
    first = pd.read_csv(FOLDER / "gain.csv", index_col="score").dropna()
    for score, line in first[["difference", "low", "high"]].iterrows():
        found = table.loc[("test", score, "base", "all"), line.index]
        assert found.tolist() == pytest.approx(line.tolist(), abs=2e-4)


@pytest.mark.integration
def test_a_control_that_equals_losh_gets_its_interval(tmp_path):
    shutil.copytree(FOLDER, tmp_path, dirs_exist_ok=True)
    runs = pd.read_csv(FOLDER / "runs.csv").query("row in ('base', 'all')")
    pd.concat([runs, runs[runs["row"] == "all"].assign(row="short")]).to_csv(tmp_path / "runs.csv")
    for file in FOLDER.glob("samples/all_1*_pairs.csv.xz"):
        shutil.copy(file, tmp_path / "samples" / file.name.replace("all", "short"))
    over_base, over_losh = (line for _, line in SCRIPT["_controls"](tmp_path).iterrows())
    gain = pd.read_csv(FOLDER / "gain.csv").iloc[0]
    for key in ("difference", "low", "high"):
        assert over_base[key] == pytest.approx(gain[key], abs=2e-4) and over_losh[key] == 0
    assert over_base["holm_seeds"] == pytest.approx(5 * gain["p"], abs=1e-3)
    assert over_base["holm_videos"] < 0.05 and over_losh["holm_videos"] == 1


def test_a_run_without_its_partner_is_refused(tmp_path):
    shutil.copytree(FOLDER, tmp_path, dirs_exist_ok=True)
    pd.read_csv(FOLDER / "runs.csv")[1:].to_csv(tmp_path / "runs.csv", index=False)
    with one_line_error("not in pairs"):
        SCRIPT["gain"](tmp_path)


BASE = {
    "model.short_stream": False,
    "model.cross_attention": False,
    "train.losses.intersection": 0.0,
    "train.losses.consistency": 0.0,
}
THIRD = {
    "train.learning_rate": 6.7e-4,
    "train.backbone_learning_rate": 6.7e-4,
    "train.muon_learning_rate": 1.33e-3,
}
TEST = {"datasets.jhmdb_pairs.test_pairs": 2716, "train.seed": 11}
SWAPPED = {f"datasets.jhmdb_{name}.split": "swapped" for name in ("pairs", "sentences")}
DEV = TEST | SWAPPED | {"datasets.jhmdb_pairs.test_pairs": 2988}
DIS = {"flow.model": "dis"}
RELEASED = {"train.losses.ambiguous_short": "released"}
PAIRS = {
    "sex": ("a man in red claps", "a girl in blue claps"),
    "age": ("a baby is waving", "a woman is waving"),
    "colour": ("a man in a red shirt runs", "a boy in blue runs"),
}


@pytest.mark.parametrize(
    ("recipe", "changes", "code", "kept"),
    [
        ("", TEST, [], ("runs", "all")),
        ("", TEST | {"flow.checkpoint": "own/raft.pth"}, [], ("runs", "all")),
        ("", TEST | BASE | THIRD, [], ("runs", "base_third")),
        ("", TEST | BASE | DIS | RELEASED, [], ("runs", "base")),  # which reads neither
        ("", TEST | RELEASED, [], ("runs", "all_unfiltered")),
        ("", TEST | BASE | {"train.augmentation.short_text": 0.5}, [], ("runs", "augmentation")),
        ("_dev", BASE | DIS | THIRD, [], ("tuning", "base")),
        ("", DEV | BASE, [], ("swapped/runs", "base")),
        ("", DEV | RELEASED, [], None),
        ("", DEV | {"datasets.jhmdb_sentences.split": "halves"}, [], None),
        ("", TEST | DIS, [], None),
        ("", TEST | {"flow.checkpoint": "embedded"}, [], None),
        ("", TEST | BASE | {"train.batch_size": 2}, [], None),
        ("", TEST | {"train.seed": 53}, [], None),
        ("", TEST, ["nn.py"], None),
    ],
)
def test_a_run_is_kept_in_the_row_of_all_its_parameters_or_not_at_all(
    recipe, changes, code, kept, tmp_path, monkeypatch, capsys
):
    values = with_values(recipe_values(f"losh_jhmdb_dinov2{recipe}", ROOT / "recipes"), changes)
    scores = {name: {"mean_iou": 0.5} for name in ("jhmdb_sentences", "jhmdb_pairs")}
    run = Experiment(
        "mine", "success", "main", flat(values), scores, unread=unread_keys(values), code=code
    )
    samples = pd.DataFrame(
        [(cue, "same_action", text) for cue, texts in PAIRS.items() for text in texts],
        columns=["video", "expression_set", "text"],
    )
    keep = SCRIPT["keep"]
    monkeypatch.setitem(keep.__globals__, "read_experiments", lambda **_: [run])
    monkeypatch.setitem(keep.__globals__, "sample_table", lambda *_: samples)
    keep(tmp_path)
    files = {str(path.relative_to(tmp_path))[:-4]: path for path in tmp_path.rglob("*.csv")}
    written = [(name, *pd.read_csv(path)["row"]) for name, path in files.items()]
    assert written == ([kept] if kept else [])
    assert ("mine is not kept" in capsys.readouterr().out) == (kept is None)
    if kept and kept[0].endswith("runs"):
        half = files[kept[0]].parent
        assert (half / f"samples/{kept[1]}_11_jhmdb_pairs.csv.xz").is_file()
        cues = pd.read_csv(half / "samples/cues.csv.xz")
        assert cues["video"].tolist() == cues["cue"].tolist() == sorted(PAIRS)
    elif kept:
        recorded = pd.read_csv(FOLDER / "tuning.csv")["changes"]
        assert pd.read_csv(tmp_path / "tuning.csv")["changes"].isin(recorded).all()


def test_holms_correction_counts_the_rows_that_have_not_run():
    adjusted = SCRIPT["_holm"](pd.Series([0.04, 0.01, 0.011, 0.6]), 5).sort_index()
    assert adjusted.tolist() == pytest.approx([0.12, 0.05, 0.05, 1.0])
