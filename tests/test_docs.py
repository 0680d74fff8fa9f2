"""The pages: every link and anchor leads somewhere, every file and parameter that they name exists,
the README lists every page, and generated tables are up to date.
"""

import csv
import json
import re
import runpy
from collections import Counter
from functools import partial
from importlib import import_module
from pathlib import Path
from statistics import mean

import pytest
import yaml
from fixtures.repository import WHOLE_PARAMS, git, tracked

from losh.core.params.datasets import published_kinds
from losh.data.datasets import published

ROOT = Path(__file__).parents[1]
README = ROOT / "README.md"
GUIDE = ROOT / "docs" / "your_data.md"
REFERENCE = ROOT / "docs" / "reference"
PAGES = sorted([*tracked("*.md"), *(ROOT / "docs").rglob("*.md"), ROOT / "tests" / "README.md"])
FOLDER_NOTES = [
    ROOT / folder / "README.md"
    for folder in ("data", "metrics", "metrics/real_video/jhmdb_gain", "scripts")
]
# The changelog may name what has gone since.
PRESENT = [page for page in PAGES if page.name != "CHANGELOG.md"]

LINK = re.compile(r"!?\[[^\]]*\]\(((?!https?:|mailto:)[^)\s]+)\)")
FENCED = re.compile(r"^```.*?^```$", re.MULTILINE | re.DOTALL)
HEADING = re.compile(r"^#{1,6} +(.+?) *$", re.MULTILINE)
FOLDERS = "src|stages|scripts|tests|docs|recipes|metrics(?=/objects|/own_clips|/real_video)"
"""Of metrics/, those of recorded scores: the stages write the others."""
FILE = re.compile(rf"(?<![\w./<-])(?:{FOLDERS})/[\w./-]*\w")


def anchors(text: str) -> set[str]:
    """Return the names of a page's headings, as hosts of repositories make them."""
    seen: Counter[str] = Counter()
    names = set()
    for heading in HEADING.findall(FENCED.sub("", text)):
        plain = re.sub(r"\[([^\]]*)\]\([^)]*\)", r"\1", heading).lower()
        name = re.sub(r"[^\w\- ]", "", plain).replace(" ", "-")
        names.add(f"{name}-{seen[name]}" if seen[name] else name)
        seen[name] += 1
    return names


def dead_links(page: Path) -> list[str]:
    """Return links to files that do not exist and to headings that no page has."""
    dead = []
    for link in LINK.findall(FENCED.sub("", page.read_text(encoding="utf-8"))):
        path, _, anchor = link.partition("#")
        target = page.parent / path if path else page
        if not target.exists() or (
            anchor and anchor not in anchors(target.read_text(encoding="utf-8"))
        ):
            dead.append(link)
    return dead


def unknown_parameters(text: str) -> list[str]:
    """Return dotted parameters in backquotes that params.yaml does not have."""
    values = yaml.safe_load(WHOLE_PARAMS.read_text())
    sections = "|".join(name for name in values if name != "datasets")
    unknown = []
    for name in re.findall(rf"`((?:{sections})(?:\.[a-z_]+)+)[`:= ]", text):
        if name.endswith((".zip", ".json", ".csv")):
            continue  # a file, such as train.json
        part = values
        for key in name.split("."):
            part = part.get(key, "unknown") if isinstance(part, dict) else "unknown"
        if part == "unknown":
            unknown.append(name)
    return unknown


@pytest.mark.parametrize("page", PAGES + FOLDER_NOTES, ids=lambda page: str(page.relative_to(ROOT)))
def test_every_link_and_anchor_leads_somewhere(page):
    assert dead_links(page) == []


@pytest.mark.parametrize("page", PRESENT, ids=lambda page: str(page.relative_to(ROOT)))
def test_pages_name_what_exists(page):
    text = page.read_text(encoding="utf-8")
    of_the_reader = "NAME|KIND|/mynet"  # test_own_base_page.py makes the last, as the guide says
    named = {name for name in FILE.findall(text) if not re.search(of_the_reader, name)}
    assert [name for name in sorted(named) if not (ROOT / name).exists()] == []
    assert unknown_parameters(text) == []


def test_the_two_front_pages_list_every_page():
    listed = {
        front.parent / link
        for front in (README, ROOT / "docs/video_tool/README.md")
        for link in LINK.findall(front.read_text("utf-8").partition("\n## Documentation\n")[2])
    }
    assert set(PAGES) - {README} <= listed


def test_every_page_and_anchor_that_any_file_names_exists():
    stored = ROOT / "tests" / "fixtures" / "releases"  # files as earlier releases wrote them
    suffixes = {"", ".py", ".yaml", ".yml", ".toml", ".sbatch", ".md", ".cff"}
    named = {
        found
        for file in tracked("**")
        if file.suffix in suffixes and not file.is_relative_to(stored)
        for found in re.findall(r"(docs/[\w/]+\.md)(?:#([\w-]+))?", file.read_text("utf-8"))
    }
    assert any(anchor for _, anchor in named)
    assert [page for page, _ in sorted(named) if not (ROOT / page).is_file()] == []
    for page, anchor in named:
        assert not anchor or anchor in anchors((ROOT / page).read_text("utf-8")), (page, anchor)


def test_generated_tables_are_those_of_the_code_and_of_metrics():
    pages = runpy.run_path(str(ROOT / "scripts/dev/write_reference.py"))["pages"]()
    assert "| **LoSh** | 0." in pages[ROOT / "docs" / "results.md"]
    stale = [page.name for page, text in pages.items() if page.read_text("utf-8") != text]
    assert not stale, "run `make reference`"


def test_the_readme_and_the_tools_page_quote_the_recorded_scores():
    def recorded(name):
        return git("show", f":./metrics/{name}")  # git ignores a new file there: clones lack it

    text = " ".join(README.read_text("utf-8").split())
    scores = json.loads(recorded("eval/moving_shapes.json"))
    row = "{mean_iou:.3f} {overall_iou:.3f}".format_map
    for name, part in {"after training": scores, "before training": scores["untrained"]}.items():
        assert f"{name} {row(part)} {part['map_all_queries']:.3f}" in text
    assert f"named colour {row(scores['trivial']['random_object_of_named_colour'])}" in text
    other = json.loads(recorded("default.json"))["other_clips"]
    assert other["seeds"] == [201, 202, 203]
    long, longer = other["long"], json.loads(recorded("default.json"))["augmentation"]["long"]["4"]
    results = " ".join((ROOT / "docs/results.md").read_text("utf-8").split())
    alone = json.loads(recorded("default.json"))["base_by_epochs"]["4"]
    assert f"and the base {mean(alone['mean_iou']):.3f}" in results
    assert f"has {mean(longer['mean_iou']):.3f} against LoSh's {mean(long['losh']):.3f}" in results
    counts = "{sentences} sent.* for {only_losh_right}, .* {only_base_right}, .* for {both_right}"
    assert re.search(counts.format_map(other["shared_action"]), results)
    for kind in (scores["kinds"][name] for name in ("place_or_relation", "misleading")):
        rule = kind["trivial"]["random_object_of_named_colour"]
        assert f"{kind['mean_iou']:.2f} against {rule:.2f}" in results
    effect = json.loads(recorded("losh_effect.json"))["moving_shapes"]["sgmg"]
    assert f"the base scores {effect['tuned']['base'][0]:.3f}" in text
    for command, seconds in json.loads(recorded("times.json"))["cpu_seconds"].items():
        assert re.search(rf"{command} # [^(]*\({seconds / 60:.0f} CPU minutes", text)
    cues = csv.DictReader(recorded("real_video/jhmdb_gain/cues_of_both.csv").splitlines())
    pairs = {row["cue"]: int(row["pairs"]) for row in cues}
    share = f"{100 * pairs['sex'] / sum(pairs.values()):.0f} % of th"
    assert share in text
    text = " ".join((ROOT / "docs/video_tool/README.md").read_text("utf-8").split())
    several, one, *_ = csv.DictReader(recorded("real_video/held_back.csv").splitlines())
    assert all(f"**{float(row['score']):.2f}** on {row['data']}" in text for row in (several, one))


def test_the_readmes_claims_on_real_video_are_those_of_both_halves():
    text = " ".join(README.read_text("utf-8").split())
    of_halves = runpy.run_path(str(ROOT / "scripts/dev/write_reference.py"))["of_halves"]
    measures = "right_same_action", "right_other_action"
    same, other = (of_halves("both", score, "all") for score in measures)
    assert "LoSh gains {difference:.3f} ({low:.3f} to {high:.3f})".format_map(same) in text
    loss = f"loses {-other['difference']:.3f} ({-other['high']:.3f} to {-other['low']:.3f})"
    assert f"{loss}, not significantly" in text and same["p"] < 0.05 < other["p"]
    assert of_halves("both", "mean_iou", "all")["low"] < 0 and "it shows no gain" in text
    among = ("short", "augmentation"), ("all", "augmentation"), ("all", "short")
    ranks = [of_halves("both", score, *rows)["p"] < 0.05 for score in measures for rows in among]
    assert "do not rank" in text and not any(ranks)


def test_the_claims_on_jhmdb_as_a_folder_are_those_of_its_twelve_runs():
    text, guide = (" ".join(page.read_text("utf-8").split()) for page in (README, GUIDE))
    folder = ROOT / "metrics/own_clips/jhmdb"
    runs = list(csv.DictReader((folder / "ablation.csv").read_text().splitlines()))
    assert len({(run["row"], run["seed"]) for run in runs}) == len(runs) == 12

    def iou(row):
        return mean(float(x["sets.other_action.mean_iou"]) for x in runs if x["row"] == row)

    worst = min(map(iou, ("augmentation", "short", "all")))
    assert f"lost up to {iou('base') - worst:.3f} in mean IoU" in text
    first, rows, seeds = json.loads((folder / "times.json").read_text())["cpu_seconds"].values()
    assert f"takes {(first + rows) / 60:.0f} minutes" in guide
    assert f"{(first + rows + seeds) / 60:.0f} for three seeds" in guide


def test_the_loss_without_the_filter_is_the_recorded_one():
    text = " ".join(README.read_text("utf-8").split())
    column = runpy.run_path(str(ROOT / "scripts/dev/write_reference.py"))["column"]
    other = partial(column, "real_video/jhmdb_gain/runs.csv", "right_other_action")
    loss = mean(other(row="base")) - mean(other(row="augmentation_unfiltered"))
    assert f"the augmentation lost {loss:.2f} in accuracy" in text


def test_the_comments_of_params_fit_a_screen():
    lines = WHOLE_PARAMS.read_text("utf-8").splitlines()
    assert [line for line in lines if len(line) > 120] == [], "shorten the field's first sentence"


def test_the_reference_lists_every_environment_variable():
    files = [*(ROOT / "src").rglob("*.py"), *tracked("scripts/slurm/*")]
    read = set(re.findall(r"\bLOSH_[A-Z_]+\b", "\n".join(f.read_text("utf-8") for f in files)))
    listed = re.findall(r"`(LOSH_\w+)`", (REFERENCE / "hardware.md").read_text("utf-8"))
    assert read - set(listed) == {"LOSH_NAME", "LOSH_RENDEZVOUS"}  # a pattern; set by LoSh itself


@pytest.mark.parametrize("kind", published_kinds())
def test_a_published_dataset_has_the_section_that_its_errors_name(kind):
    reader = import_module(f"{published.__name__}.{kind}").Reader
    sections = anchors((REFERENCE / "datasets.md").read_text(encoding="utf-8"))
    assert reader.page.replace("_", "-") in sections


def test_the_design_shows_every_stage_and_package():
    design = (ROOT / "docs" / "design.md").read_text(encoding="utf-8")
    stages = (REFERENCE / "artefacts.md").read_text(encoding="utf-8")
    picture = (ROOT / "docs" / "pictures" / "stages.svg").read_text(encoding="utf-8")
    for stage in yaml.safe_load((ROOT / "dvc.yaml").read_text())["stages"]:
        assert re.search(rf"^\| `{stage}(@D)?` ", stages, re.MULTILINE), stage
        assert f">{stage}</text>" in picture, stage
    packages = [path.parent.name for path in (ROOT / "src" / "losh").glob("*/__init__.py")]
    assert [name for name in packages if f"`{name}`" not in design] == []


def test_hooks_use_the_locked_ruff():
    lock = (ROOT / "requirements.lock").read_text()
    locked = re.search(r"^ruff==(\S+)", lock, re.MULTILINE).group(1)
    assert f"rev: v{locked}\n" in (ROOT / ".pre-commit-config.yaml").read_text()
