"""The row `pretrained`, the best row, and the table and picture for a paper, of whole videos."""

import json
import re
import shutil
import subprocess
from pathlib import Path

import pandas as pd
import pytest
import yaml
from fixtures.repository import recipe_text
from fixtures.tiny_training import changed, shipped

from losh.core.configuration import check_params, parse_yaml
from losh.core.dotted import flat, with_values
from losh.experiments.ablation import pretrained
from losh.experiments.ablation.comparison import differences
from losh.experiments.ablation.picture import draw
from losh.experiments.ablation.results import newest, params_digest, runs_of
from losh.experiments.ablation.rows import SEED, plan
from losh.experiments.ablation.show import show
from losh.experiments.runs import Experiment
from losh.experiments.table.escaping import latex_text, markdown_text
from losh.report.control import recorded_control

pytestmark = pytest.mark.usefixtures("two_clips_suffice")

RAW = shipped(datasets={"my_clips": {"kind": "folder"}}, train__datasets=["my_clips"])
ODD = r"[50%] a&b_c #1 $x$ {y} ~^\z <|>"
GAINS = {
    "pretrained": {"looks": 0.5, ODD: 0.3},
    "base": {"looks": 0.0, ODD: 0.0},
    "all": {"looks": 0.2, ODD: -0.1},
}
"""Over a J&F of 0.3, by row and set. Clips add a tenth of it or lose that, and seeds a 20th."""
CLIPS = {"a": 0.9, "b": 1.0, "c": 1.1}


def samples(rev, _):
    if not rev:  # of the CSV
        return None
    gains = GAINS[rev.split("-")[1 if "pretrained" in rev else 2]]
    return pd.DataFrame(
        {"video": video, "expression_set": name, "expression_id": name, "frame": ""}
        | {"j_and_f": 0.3 + gain * factor, "right_object": 0.5 + gain * factor / 2}
        for video, factor in CLIPS.items()
        for name, gain in gains.items()
    )


def experiments(rows=tuple(GAINS), changes=(), seeds=(0, 1, 2)):
    runs = [Experiment("main", "success", "main", flat(RAW), {})]
    for name, values in plan(check_params(RAW), [*seeds], [*changes], wanted=[*rows]).items():
        row = next(row for row in GAINS if f"-{row}" in name)
        gains = {key: x * (1 + (values.get(SEED, 1) - 1) / 20) for key, x in GAINS[row].items()}
        mean = sum(gains.values()) / 2
        scores = {"j_and_f": 0.3 + mean, "j": 0.25 + mean, "f": 0.35 + mean, "mean_iou": 0.9 - mean}
        scores |= {"right_object": 0.5 + mean / 2}
        scores |= {"j_and_f_interval.low": 0.28 + mean, "j_and_f_interval.high": 0.32 + mean}
        for key, gain in gains.items():
            scores |= {
                f"sets.{key}.j_and_f": 0.3 + gain,
                f"sets.{key}.right_object": 0.5 + gain / 2,
            }
        about = flat(RAW) | values, {"my_clips": scores}, name, "0123456"
        runs.append(Experiment(name, "success", "main", *about))
    return runs


@pytest.fixture
def shown(tmp_path, monkeypatch, capsys):
    (tmp_path / "params.yaml").write_text(yaml.safe_dump(RAW))
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("losh.experiments.ablation.show.read_samples", samples)

    def shown(runs):
        monkeypatch.setattr("losh.experiments.ablation.show.read_experiments", lambda **_: runs)
        show()
        return re.sub(" +", " ", capsys.readouterr().out)

    return shown


@pytest.mark.parametrize("recipe", ["my_clips", "my_clips_dinov2", "my_videos", "losh_objects"])
def test_pretrained_is_one_run_for_all_seeds_and_settings_of_the_training(recipe):
    raw = changed(parse_yaml(recipe_text(recipe)), evaluate__epoch="last")

    def row(*changes, seeds=(0,)):
        rows = plan(check_params(raw), [*seeds], [*changes], wanted=["pretrained", "base"])
        assert len(rows) == 1 + len(seeds)
        return rows[pretrained.NAME]

    assert row() == row("train.epochs=2", "model.d_model=64", seeds=(3, 4))
    params = check_params(with_values(raw, row()))
    assert params.zero_shot_model == "losh_sam2" and params.evaluate.epoch is None
    assert params.zero_shot == check_params(raw).zero_shot.for_own_video()
    digests = [
        pretrained.parameters(flat(raw) | values)
        for values in ({}, row() | {"train.seed": 9}, row("frames.short_side=77"))
    ]
    assert digests[0] == digests[1] != digests[2]


def test_without_the_video_tool_the_other_rows_run(monkeypatch, capsys, tmp_path):
    monkeypatch.setattr("losh.core.runtime.plugin.MANIFEST", tmp_path / "plugin.toml")
    rows = plan(check_params(RAW), [0], [], wanted=["pretrained", "base"])
    assert [*rows] == ["ablation-sgmg-base-0"] and "needs the video tool" in capsys.readouterr().err


def test_whole_videos_are_compared_by_j_and_f_and_the_best_row_is_named(shown):
    said = shown(experiments(changes=["train.epochs=2"]))
    first = next(line for line in said.splitlines() if line.startswith("pretrained"))
    assert first.startswith("pretrained (losh_sam2) 0.700 +0.400 [+0.360, +0.440]")
    assert "(losh_sam2) gives the best masks" in said
    assert "`losh predict VIDEO SENTENCE --model losh_sam2`" in said
    page = re.sub(" +", " ", Path("metrics/ablation.md").read_text())
    assert "| 0.500 | **+0.200** (+0.180, +0.220, p 0.001) |" in page  # the set `looks`
    assert "(losh_sam2) gives the best masks" in page
    assert pd.read_csv("metrics/ablation.csv")["row"].tolist().count("pretrained") == 1
    assert "(losh_sam2) gives the best masks" in shown([])  # from the CSV


def test_the_highest_mean_is_no_winner_without_its_test(shown, monkeypatch):
    runs = experiments(["base", "all"])
    assert "all (LoSh) gives the best masks" in shown(runs)
    monkeypatch.setitem(CLIPS, "a", -1.0)  # the gain is reversed in one clip
    said = shown(runs)
    assert "cannot tell whether all (LoSh) is better than base" in said and "best" not in said


def test_five_rows_take_at_most_20_lines(shown):
    runs = experiments() + experiments(["base", "all"], ["train.epochs=2"])[1:]
    lines = shown(runs).splitlines()
    assert sum("0.3" in line or "0.700" in line for line in lines) >= 5 and len(lines) <= 20


def test_a_trained_row_is_used_with_its_rule_and_first_seed(shown):
    said = shown(experiments(["base", "all"], ["evaluate.rule=product"]))
    assert re.search(r"--model ablation-sgmg-all-0-\w+ --rule product`", said)
    assert "its model is not in this clone" in shown([])


def test_a_record_is_held_against_the_score_that_it_was_made_with(shown):
    shown(experiments())
    record = json.loads(Path("metrics/losh_effect.json").read_text())["my_clips"]["sgmg"]
    text, scores = yaml.safe_dump(RAW), {"samples": 1, "j_and_f": 0.4, "mean_iou": 0.8}
    record["settings"] = params_digest(text, "sgmg")

    def rows():
        effects = json.dumps({"my_clips": {"sgmg": record}})
        return [*recorded_control(effects, text, "my_clips", scores, {}).rows.values()]

    assert rows() == [(pytest.approx(0.3), 0.4)]
    del record["score"]  # as earlier releases wrote it, of the mean IoU
    assert rows() == [(pytest.approx(0.3), 0.8)]


def test_the_picture_has_each_seed_and_interval_in_its_place(tmp_path):
    runs = newest(runs_of(experiments())).dropna(axis="columns", how="all")
    scores, gains, accuracy = draw(runs, "j_and_f", tmp_path / "a.png", samples).axes
    names = [text.get_text() for text in scores.get_yticklabels()]
    dots = scores.lines[0].get_xydata()
    assert [x for x, y in dots if names[int(y)] == "all (LoSh)"] == pytest.approx(
        [0.3475, 0.35, 0.3525]
    )
    labels = [text.get_text() for text in gains.get_yticklabels()]
    for axis, scale in ((gains, 1), (accuracy, 0.5)):
        whiskers = {y: sorted([a, b]) for (a, y), (b, _) in axis.collections[0].get_segments()}
        for name, gain in GAINS["all"].items():
            place, gain = 1 + next(i for i, x in enumerate(labels) if name[:5] in x), gain * scale
            (seeds,) = (x.get_xdata() for x in axis.lines if [*x.get_ydata()] == [place] * 3)
            assert [*seeds] == pytest.approx([0.95 * gain, gain, 1.05 * gain], abs=1e-4)
            assert whiskers[place] == pytest.approx(sorted([0.9 * gain, 1.1 * gain]))
    assert [text.get_text() for text in gains.texts] == ["+0.050*", "-0.100*", "+0.200*"]
    vector = (tmp_path / "a.pdf").read_bytes()
    assert vector.startswith(b"%PDF") and b"/Subtype /Image" not in vector


def test_a_single_run_has_the_interval_of_its_samples(tmp_path):
    runs = newest(runs_of(experiments(["pretrained"])))
    runs = runs.drop(columns=["j_and_f_interval.low", "j_and_f_interval.high"])  # as in metrics/
    lines = draw(runs, "j_and_f", tmp_path / "a.png", samples).axes[0].collections[0]
    assert lines.get_segments()[0][:, 0] == pytest.approx([0.66, 0.74])


@pytest.mark.parametrize(("fewest", "is_tested"), [(len(CLIPS), True), (len(CLIPS) + 1, False)])
def test_too_few_clips_give_no_significant_difference(fewest, is_tested, monkeypatch):
    monkeypatch.setattr("losh.evaluate.bootstrap.FEWEST_CLIPS", fewest)
    runs = newest(runs_of(experiments()))
    (gain,) = differences(runs, "j_and_f", {"all": "base"}, samples).itertuples()
    assert gain.significant == is_tested == ("too few clips" not in gain.text)


def test_runs_of_another_scoring_get_no_test_and_no_best_row(shown):
    runs = newest(runs_of(experiments()))
    runs["scored_samples"] = runs["row"].map({"base": "5 samples"}).fillna("6 samples")
    gains = differences(runs, "j_and_f", {"all": "base", "pretrained": "base"}, samples)
    assert len(gains) == 2 and not gains["significant"].any() and gains["clips_low"].isna().all()
    Path("metrics").mkdir()
    runs.drop(columns="rev").to_csv("metrics/ablation.csv", index=False)
    said = shown(experiments(["base"], ["train.epochs=2"], [0]))
    assert "No winner is named" in said and "gives the best" not in said
    table = Path("metrics/ablation.tex").read_text()
    assert "$+5.0$ & not tested" in table and "mathbf" not in table
    assert "the scored samples differ" in table


def test_the_latex_table_has_the_numbers_and_can_be_typeset(shown):
    shown(experiments(changes=["short_text.overrides=$1_$|%.csv"]) + experiments()[1:])
    page = Path("metrics/ablation.md").read_text()
    rows = [line for line in page.splitlines() if line.startswith("| ")][:7]
    assert len({len(re.findall(r"(?<!\\)\|", line)) for line in rows}) == 1
    table = Path("metrics/ablation.tex").read_text().replace(r"\pm 0.3", r"\pm 0.2")  # it is 0.25
    assert r"Model & Seeds & J\&F & J & F & right object \\" in table
    assert r"all (LoSh) & 3 & $35.0 \pm 0.2$ & $30.0$ & $40.0$ & $52.5$ \\" in table
    assert r"all (LoSh) & $+5.0\rlap{$^*$}$ & $[+4.5, +5.5]$ & \textless{}0.001" in table
    if not (shutil.which("pdflatex") and shutil.which("pdftotext")):
        pytest.skip("typesetting needs pdflatex and pdftotext")
    Path("paper.tex").write_text(
        r"\documentclass{article}\usepackage{booktabs}"
        r"\begin{document}\input{metrics/ablation}\end{document}"
    )
    subprocess.run(["pdflatex", "-halt-on-error", "paper"], check=True, stdin=subprocess.DEVNULL)
    assert "Overfull" not in Path("paper.log").read_text("latin-1")
    assert "[50%] a&b" in subprocess.check_output(["pdftotext", "paper.pdf", "-"], text=True)


def test_greek_letters_and_signs_are_typeset_and_other_scripts_name_xelatex(shown):
    shown(experiments(changes=["short_text.overrides=улица.csv"]) + experiments()[1:])
    assert "XeLaTeX" in Path("metrics/ablation.tex").read_text().splitlines()[0]
    assert latex_text("Δt ≥ 5, CO₂") == r"$\Delta$t $\geq$ 5, CO$_2$"
    if not shutil.which("pdflatex"):
        pytest.skip("typesetting needs pdflatex")
    greek = "".join(chr(code) for code in range(0x391, 0x3CA) if not 0x3A9 < code < 0x3B1)
    cell = latex_text(greek.replace("\u03a2", "") + " ≤≠≈∞→ 5 µm² ±2° Ca²⁺ 10⁻⁶ \u2212 e\u0301")
    Path("paper.tex").write_text(
        r"\documentclass{article}\begin{document}"
        rf"\begin{{table}}\caption{{{cell}}}\emph{{{cell}}}\end{{table}}\end{{document}}"
    )
    subprocess.run(["pdflatex", "-halt-on-error", "paper"], check=True, stdin=subprocess.DEVNULL)


def test_users_text_stays_text():
    assert latex_text("a_b\n--50%") == r"a\_b -{}-{}50\%"
    assert markdown_text("J&F &amp; &#38;") == r"J&F \&amp; \&#38;"
    assert markdown_text("my_clips=[1,2] _a_ [b](c)\n$d$") == r"my_clips=[1,2] \_a\_ [b\](c) \$d\$"
