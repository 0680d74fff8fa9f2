"""The ablation: each row sets every switch, and the tables follow from the parameters and scores of
the experiments.
"""

import json
from pathlib import Path

import pandas as pd
import pytest
from fixtures.dataset_fixtures import one_line_error
from fixtures.repository import default_params, git, recipe_text
from fixtures.tiny_training import changed, shipped, tiny_params

from losh.core.configuration import check_params, parse_yaml
from losh.core.dotted import flat
from losh.experiments.ablation.comparison import differences, gain_text, summarise
from losh.experiments.ablation.gradient_shares import shares
from losh.experiments.ablation.picture import draw
from losh.experiments.ablation.results import newest, params_digest, read_table, runs_of
from losh.experiments.ablation.rows import BASE, RULE, SEED, SWITCHES, name_of, plan, row_of
from losh.experiments.ablation.show import effect, show
from losh.experiments.ablation.standings import standings
from losh.experiments.ablation.tables import markdown
from losh.experiments.runs import Experiment
from losh.experiments.table.standings import Gain

PARAMS = check_params(shipped(evaluate__rule="mean"))
"""The rule is the one that the rows start from, whatever params.yaml ships."""
STREAM, CROSS, INTERSECTION, CONSISTENCY = SWITCHES.values()
SHORT_TEXT = "train.augmentation.short_text"


def test_every_row_sets_every_switch_whatever_the_file_holds():
    off = {STREAM: False, CROSS: False, INTERSECTION: 0.0, CONSISTENCY: 0.0, SEED: 5}
    left = check_params(shipped(evaluate__rule="mean", **off))  # by an experiment
    rows = plan(left, [7], [])
    assert rows == plan(PARAMS, [7], [])
    assert {
        name: tuple(values[key] for key in (STREAM, CROSS, INTERSECTION, CONSISTENCY, RULE))
        for name, values in rows.items()
    } == {
        "ablation-sgmg-all-7": (True, True, 0.8, 0.5, "mean"),
        "ablation-sgmg-base-7": (False, False, 0.0, 0.0, "mean"),
        "ablation-sgmg-augmentation-7": (False, False, 0.0, 0.0, "mean"),
        "ablation-sgmg-short-7": (True, False, 0.0, 0.0, "mean"),
        "ablation-sgmg-only-cross-attention-7": (True, True, 0.0, 0.0, "mean"),
        "ablation-sgmg-only-intersection-7": (True, False, 0.8, 0.0, "mean"),
        "ablation-sgmg-only-consistency-7": (True, False, 0.0, 0.5, "mean"),
        "ablation-sgmg-without-cross-attention-7": (True, False, 0.8, 0.5, "mean"),
        "ablation-sgmg-without-intersection-7": (True, True, 0.0, 0.5, "mean"),
        "ablation-sgmg-without-consistency-7": (True, True, 0.8, 0.0, "mean"),
        "ablation-sgmg-all-long-7": (True, True, 0.8, 0.5, "long"),
        "ablation-sgmg-all-product-7": (True, True, 0.8, 0.5, "product"),
        "ablation-sgmg-all-intersection-7": (True, True, 0.8, 0.5, "intersection"),
    }
    drawn = {name: p for name, values in rows.items() if (p := values[SHORT_TEXT]) != 0}
    assert drawn == {"ablation-sgmg-augmentation-7": 0.5}
    assert next(iter(rows)) == "ablation-sgmg-all-7"  # the rows about the rule score its model
    assert all(values[SEED] == 7 and values[BASE] == "sgmg" for values in rows.values())


def values_of(recipe, **changes):
    return changed(parse_yaml(recipe_text(recipe)), **changes)


@pytest.mark.parametrize(
    ("start", "base", "recipe"),
    [
        ("mttr_a2d_sentences", None, "losh_a2d_sentences"),
        ("released_refer_youtube_vos", None, "losh_refer_youtube_vos"),
        ("sgmg_a2d_to_jhmdb", None, "losh_sgmg_a2d_to_jhmdb"),
        ("referformer_joint", None, "losh_referformer_joint"),
        ("sgmg_a2d_sentences", "mttr", "losh_a2d_sentences"),
    ],
)
def test_a_bases_recipe_is_ablated_with_the_settings_of_losh(start, base, recipe, capsys):
    rows = plan(check_params(values_of(start)), [0], [], base)
    full, *_ = (flat(check_params(values_of(start, **row)).by_section()) for row in rows.values())
    wanted = flat(check_params(values_of(recipe)).by_section())
    parts = ("flow.", "model.cross_attention", "train.consistency", "train.losses")
    assert not [key for key in wanted if key.startswith(parts) and full[key] != wanted[key]]
    assert "recipe losh_" in capsys.readouterr().err


def test_the_users_settings_stay_but_for_a_loss_that_is_off():
    def row(recipe, **changes):
        return plan(check_params(values_of(recipe, **changes)), [0], [])["ablation-mttr-all-0"]

    control = row("losh_a2d_sentences", flow__iterations=5, train__losses__consistency=0.0)
    assert control == row("losh_a2d_sentences") and "flow.iterations" not in control
    own = row("mttr_a2d_sentences", flow__iterations=5, train__losses__consistency=3.0)
    assert own[CONSISTENCY] == 3.0 and "flow.iterations" not in own and "flow.model" in own


def test_fine_tuning_starts_from_the_bases_results():
    assert values_of("fine_tune_my_clips")["model"]["cross_attention_start"] == "zero"


def test_other_changes_give_other_names():
    """DVC refuses a second experiment of one name."""
    plans = [plan(PARAMS, [7], changes) for changes in ([], ["train.epochs=2"], ["train.epochs=3"])]
    assert len({name for rows in plans for name in rows}) == 3 * len(plans[0])


@pytest.mark.parametrize(
    ("key", "value"), [("train.backbone_learning_rate", 0.0), ("train.backbone_frozen_stages", 3)]
)
def test_a_frozen_backbone_leaves_out_the_consistency_loss(key, value):
    frozen = {key: value, CONSISTENCY: 0.0}
    rows = plan(check_params(shipped(**frozen)), [7], [])
    assert len(rows) == 11
    for values in rows.values():
        check_params(shipped(**frozen | values))


@pytest.mark.parametrize(
    ("changes", "base", "wanted", "named"),
    [
        ([f"{CONSISTENCY}=0"], None, None, "0"),
        ([f"{CONSISTENCY}=much"], None, None, "'much'"),
        ([f"{CROSS}=false"], None, None, CROSS),
        (["train.epochs"], None, None, "train.epochs"),
        ([], None, ["all:mean"], "--rows all:mean"),
        ([], None, ["alll"], "alll"),
        ([], "mtr", None, "mtr"),
    ],
)
def test_wrong_rows_are_refused(changes, base, wanted, named):
    with one_line_error(named):
        plan(PARAMS, [0], changes, base, wanted)


@pytest.mark.parametrize("changes", [{}, {"train.backbone_learning_rate": 0.0, CONSISTENCY: 0.0}])
def test_a_row_is_known_by_its_parameters_whatever_its_name(changes):
    start = flat(shipped(evaluate__rule="mean", **changes))
    rows = plan(check_params(shipped(evaluate__rule="mean", **changes)), [0], [])
    for name, values in rows.items():
        assert name_of("sgmg", row_of(name, start | values), 0) == name
    assert row_of("ablation-sgmg-all-0", start | rows["ablation-sgmg-short-0"]) == "short"
    both = rows["ablation-sgmg-all-0"] | {SHORT_TEXT: 0.5}
    assert row_of("ablation-sgmg-all-0", start | both) == "other"


def test_the_shipped_lines_give_the_recorded_effect(tmp_path, monkeypatch):
    (file := tmp_path / "ablation.csv").write_text(git("show", ":./metrics/default_ablation.csv"))
    recorded = json.loads(git("show", ":./metrics/losh_effect.json"))["moving_shapes"]["sgmg"]
    monkeypatch.chdir(tmp_path)  # where no commit is at hand
    runs = newest(table := read_table(file))
    assert len(runs) == len(table) and runs["parameters"].nunique() == 4
    found = effect(runs, "mean_iou", lambda *_: None)["moving_shapes"]["sgmg"]
    for key in ("base", "losh", "difference", "settings", "data", "tuned"):
        assert found[key] == recorded[key]


def test_amounts_in_the_words_of_0_15_are_read(tmp_path):
    lines = pd.DataFrame({"base": "sgmg", "row": "all", "seed": [0, 1, 2], "state": "success"})
    lines = lines.assign(changes="", dataset="shapes", start="0000000", parameters="abc")
    lines["amounts"] = [f"{INTERSECTION}={x} {CONSISTENCY}=0.5" for x in (0.8, 1e-05, 8.0)]
    lines["weights"] = ["", f"{INTERSECTION}=1e-05", ""]  # the last one's commit had 8
    lines.to_csv(tmp_path / "ablation.csv", index=False)
    runs = newest(read_table(tmp_path / "ablation.csv"))
    assert json.loads(runs["amounts"][1]) == {INTERSECTION: 1e-5, CONSISTENCY: 0.5}
    assert runs["weights"].tolist() == ["", f"{INTERSECTION}=1e-05", f"{INTERSECTION}=8.0"]


def samples(rev: str, _: str) -> pd.DataFrame:
    """Two clips, of which `all` gains 0.1 in one and 0.3 in the other."""
    hits = (1, 3) if "all" in rev else (0, 0)
    columns = {"video": ["a", "b"], "expression_set": "", "expression_id": "0", "frame": "4"}
    return pd.DataFrame(columns | {"kind": "plain", "intersection": hits, "union": 10})


@pytest.mark.usefixtures("two_clips_suffice")
def test_seeds_are_compared_pair_by_pair(tmp_path):
    """By hand: gains of 0.1, 0.2, 0.3 have mean 0.2, sd 0.1, t = 0.2 / (0.1 / sqrt(3)) = 3.4641,
    and p = 0.0742 with 2 degrees of freedom. By kind the same.
    """
    start = flat(PARAMS.model_dump())
    experiments = [Experiment("main", "success", "main", start, {})]
    values = {"base": (0.1, 0.3, 0.2), "all": (0.2, 0.5, 0.5)}
    for name, row in plan(PARAMS, [0, 1, 2], ["train.epochs=2"], wanted=["base", "all"]).items():
        score = values[name.split("-")[2]][row[SEED]]
        row["train.epochs"] = (2, 2.0)[row[SEED] % 2]  # one change, however it was typed
        half = 0.03 if "base" in name else 0.04
        ends = {"mean_iou_interval.low": score - half, "mean_iou_interval.high": score + half}
        scores = {"shapes": {"mean_iou": score, "kinds.plain.mean_iou": score} | ends}
        experiments.append(
            Experiment(name, "success", "main", start | row, scores, name, "0123456")
        )
    runs = runs_of(experiments)
    assert set(runs["changes"]) == {"train.epochs=2"}
    base = next(row for row in summarise(runs, "mean_iou").itertuples() if row.row == "base")
    assert (base.mean, base.sd) == (pytest.approx(0.2), pytest.approx(0.1))
    assert base.high - base.mean == pytest.approx(4.3027 * 0.1 / 3**0.5, rel=1e-4)
    (gain,) = differences(runs, "mean_iou", {"all": "base"}, samples).itertuples()
    assert (gain.row, gain.text) == ("all", "+0.200 (+0.100, +0.300, p 0.074)")
    # Half of the t-interval and of that over clips: 4.3027 * 0.1 / sqrt(3) and 0.1.
    half = (0.2484**2 + 0.1**2) ** 0.5
    assert (gain.low, gain.high) == (
        pytest.approx(0.2 - half, 1e-3),
        pytest.approx(0.2 + half, 1e-3),
    )
    whole = effect(runs, "mean_iou", samples)["shapes train.epochs=2"]["sgmg"]
    assert whole["base"] == [0.1, 0.3, 0.2] and whole["losh"] == [0.2, 0.5, 0.5]
    assert whole["difference"] == 0.2 and whole["low"] == pytest.approx(0.2 - half, abs=1e-3)
    text = markdown(runs, "mean_iou", samples)
    assert text.count(f"| {gain.text} ") == 1  # the plain expressions
    (rows,) = standings(runs, "mean_iou", samples, {})
    assert rows.gains["mean_iou"]["all (LoSh)"] == gain.gain
    (alone,) = differences(runs, "mean_iou", {"all": "base"}, lambda *_: None).itertuples()
    assert alone.text == "+0.200 (+0.150, +0.250 unpaired, p 0.074)"  # 0.05 is 0.03 and 0.04
    draw(runs, "mean_iou", tmp_path / "bars.png")
    assert (tmp_path / "bars.png").read_bytes().startswith(b"\x89PNG")


def test_each_dataset_is_compared_by_its_own_score(tmp_path, monkeypatch):
    """A run with another weight is no run of the usual LoSh."""
    start = flat(PARAMS.model_dump())
    runs = [Experiment("main", "success", "main", start, {})]
    for value, change in ((0.7, []), (0.3, [f"{INTERSECTION}=8"])):
        for name, row in plan(PARAMS, [0], change, wanted=["base", "all"]).items():
            score = value if "all" in name else 0.5
            scores = {"shapes": {"mean_iou": score}, "refcoco val": {"mean_iou": score}}
            scores["videos"] = {"j_and_f": score}
            runs.append(Experiment(name, "success", "main", start | row, scores, name, "0123456"))
    monkeypatch.setattr("losh.experiments.ablation.show.read_experiments", lambda **_: runs)
    monkeypatch.chdir(tmp_path)
    show()
    table = json.loads(Path("metrics/losh_effect.json").read_text())
    assert {name: bases["sgmg"]["losh"] for name, bases in table.items()} == {
        "shapes": [0.7],
        "refcoco val": [0.7],
        "videos": [0.7],
    }
    assert len(list(Path("metrics").glob("*.png"))) == 2


def test_shares_of_the_gradient_follow_the_weights(tiny_data: Path, untrained: Path):
    """The consistency loss reads the backbone alone, and ten times its weight is ten times its
    gradient.
    """

    def of_backbone(weight: float) -> pd.Series:
        params = tiny_params(train__losses__consistency=weight, train__losses__intersection=0.0)
        table = shares(params, untrained, 2, tiny_data)
        assert table["transformer", "share"].sum() == pytest.approx(1)
        assert table["transformer", "share"]["consistency"] == 0
        assert table["backbone", "cosine"]["long"] == pytest.approx(1)
        assert "intersection" not in table.index
        return table["backbone", "share"]

    few, many = of_backbone(1.0), of_backbone(10.0)
    ratios = [part["consistency"] / part["long"] for part in (few, many)]
    assert ratios[1] == pytest.approx(10 * ratios[0], rel=0.2) and ratios[0] > 0


@pytest.mark.parametrize(
    ("p_value", "interval", "bold"),
    [
        (0.01, (0.1, 0.3), True),
        (0.01, (-0.3, -0.1), True),
        (0.01, (-0.1, 0.3), False),
        (0.2, (0.1, 0.3), False),
        (0.01, None, True),
        (float("nan"), (0.1, 0.3), False),  # one seed
    ],
)
def test_more_than_chance_means_other_seeds_and_other_clips(p_value, interval, bold):
    assert gain_text(Gain(0.1, interval, p_value)).startswith("**+0.100**") is bold


def test_the_recorded_effect_is_that_of_the_default():
    """Else its summary does not say what LoSh adds: record it anew (docs/experiments.md)."""
    effects = json.loads(git("show", ":./metrics/losh_effect.json"))["moving_shapes"]
    text = default_params()
    assert {base: effect["settings"] for base, effect in effects.items()} == {
        base: params_digest(text, base) for base in effects
    }
