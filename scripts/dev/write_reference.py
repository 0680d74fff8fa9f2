"""`make reference`: write the manual's tables from the code and from metrics/.

A page holds `<!-- table: NAME -->` and `<!-- end -->`, and the function NAME below gives the lines
between them. The files of `make params` are written too.
"""

import csv
import json
import re
import subprocess
from collections.abc import Iterable, Iterator
from importlib import import_module
from pathlib import Path
from statistics import mean
from typing import Any

import numpy as np
import typer

from losh.cli import app
from losh.core.params.datasets import published_kinds
from losh.core.params.write import PARAMS, generated
from losh.core.recipes import TEMPLATE, TEMPLATE_SUMMARY, recipe_files
from losh.data.datasets import published
from losh.evaluate.bootstrap import FEWEST_CLIPS, drawn_sums, percentile_interval

ROOT = Path(__file__).resolve().parents[2]
BLOCK = re.compile(r"^(<!-- table: (\w+) -->\n).*?^(<!-- end -->)", re.MULTILINE | re.DOTALL)
_JHMDB_ROWS = {
    "base": "the base",
    "augmentation": "the augmentation",
    "short": "the short stream alone",
    "all": "LoSh",
}
"""The rows that ran on both halves of JHMDB -> their names."""
_CONTROLS = {
    "augmentation_unfiltered": "the augmentation without the filter",
    "all_unfiltered": "LoSh without the filter",
    "base_third": "the base at a third of its rates",
}
"""The same of those that were scored on the test half alone."""
_DECIDING = "right_same_action", "right_other_action"
_GAIN = "real_video/jhmdb_gain"
_FAMILIES = {
    r"published/.*_a2d_sentences": "Train on A2D-Sentences.",
    r"published/.*_a2d_to_jhmdb": "Train on A2D-Sentences, and also score JHMDB-Sentences.",
    r"published/.*_refer_youtube_vos": "Train on Refer-YouTube-VOS.",
    r"published/.*_to_davis": "Train on Refer-YouTube-VOS, and also score Refer-DAVIS17.",
    r"published/.*_joint": "Train on Refer-YouTube-VOS and RefCOCO/+/g jointly.",
    r"published/.*_pretrain_refcoco": "Pretrain on RefCOCO, RefCOCO+ and RefCOCOg.",
    r"published/.*_scratch": "Train on the named dataset, without pretraining on RefCOCO.",
    r"no_training/score_.*": "Score a released checkpoint on the named dataset alone.",
    r"no_training/zero_shot_.*": "Score Grounded SAM 2 on the named dataset.",
    r"development/losh_jhmdb.*_dev": (
        "For making choices: train on 3/4 of JHMDB's dev half, and score its other source videos."
    ),
}
"""Recipes that differ only in what their names say share a row: their paths -> what they do."""


def table(head: str, rows: Iterable[Iterable[Any]], digits: int = 3) -> str:
    """Return a Markdown table; `head` has the columns' names between bars."""

    def cell(value: Any) -> str:
        return f"{value:.{digits}f}" if isinstance(value, float) else str(value).replace("|", "\\|")

    lines = [f"| {' | '.join(map(cell, row))} |" for row in rows]
    return "\n".join([f"| {head} |", "|---" * (head.count("|") + 1) + "|", *lines])


def git(*words: str) -> str:
    """Return what git prints."""
    return subprocess.check_output(["git", *words], cwd=ROOT, encoding="utf-8")


def recorded(name: str) -> Any:
    """Read a file of metrics/: a JSON's value, or the rows of a CSV or of JSON lines."""
    text = (ROOT / "metrics" / name).read_text(encoding="utf-8")
    if name.endswith(".csv"):
        return list(csv.DictReader(text.splitlines()))
    return [*map(json.loads, text.splitlines())] if name.endswith(".jsonl") else json.loads(text)


def column(name: str, key: str, **where: str) -> list[float]:
    """Return a column of a CSV of metrics/, in the rows that have the values of `where`."""
    return [float(row[key]) for row in recorded(name) if where.items() <= row.items()]


def commands() -> str:
    """List each command of `losh`, with its arguments and options."""
    return "\n\n".join(_help("losh", typer.main.get_command(app), {}))


def _help(name: str, command: Any, listed: dict[str, list[tuple[str, str]]]) -> Iterator[str]:
    if hasattr(command, "commands"):
        for word, inner in command.commands.items():
            if not inner.hidden:
                yield from _help(f"{name} {word}", inner, listed)
        return
    yield f"## {name}\n\n" + " ".join(command.help.partition("\n\n")[0].split())
    records = (option.get_help_record(typer.Context(command)) for option in command.params)
    rows = [(f"`{typed}`", meaning) for typed, meaning in filter(None, records)]
    listed[name] = rows
    other = {"losh demo": "losh predict", "losh score": "losh compare"}.get(name, "")
    shared = [row for row in rows if row in listed.get(other, ())]
    if rows:
        yield table("argument | meaning", (row for row in rows if row not in shared))
    if shared:
        yield f"As in `{other}`: {', '.join(typed for typed, _ in shared)}."


def recipes() -> str:
    """List the recipes that git knows, by folder."""
    folders: dict[Path, dict[str, list[str]]] = {}
    known = git("ls-files", "recipes").splitlines()
    every = (file.relative_to(ROOT) for file in recipe_files(ROOT / "recipes").values())
    for path in (path for path in every if str(path) in known):
        links = folders.setdefault(path.parent, {}).setdefault(_what_recipe_does(path), [])
        links.append(f"[`{path.stem}`](../../{path})")
    return "\n\n".join(
        f"## `{folder}/`\n\n"
        + table("recipe | what it does", ([", ".join(links), what] for what, links in rows.items()))
        for folder, rows in folders.items()
    )


def _what_recipe_does(path: Path) -> str:
    if path.stem == TEMPLATE:
        return TEMPLATE_SUMMARY
    for pattern, what in _FAMILIES.items():
        if re.fullmatch(pattern, f"{path.parent.name}/{path.stem}"):
            return what
    return (ROOT / path).read_text(encoding="utf-8").partition("\n")[0].lstrip("# ")


def files() -> str:
    """List what to download for each published dataset; datasets with one download share a row."""
    kinds: dict[tuple[str, str, str], list[str]] = {}
    for kind in published_kinds():
        sources: dict[tuple[str, bool], list[str]] = {}
        for file in import_module(f"{published.__name__}.{kind}").Reader.files:
            page = re.sub(r"^\S+", r"<\g<0>>", file.page)
            name = f"`{file.file}`" + " (optional)" * file.optional
            sources.setdefault((page, bool(file.url)), []).append(name)
        for (page, is_fetched), names in sources.items():
            download = ", ".join(names), page, "yes" if is_fetched else "no"
            kinds.setdefault(download, []).append(f"`{kind}`")
    rows = ([", ".join(named), *download] for download, named in kinds.items())
    return table("`kind` | files | from | direct link known", rows)


def videos() -> str:
    """Score `losh_sam2` on the videos that guided our choices."""
    scores = recorded("real_video/losh_sam2_videos.json")
    by_video: dict[str, list[dict[str, str]]] = {}
    for row in recorded("real_video/losh_sam2_videos.csv"):
        by_video.setdefault(row["video"], []).append(row)
    every = list(by_video.values())
    one = [video for video in every if len({row["instance"] for row in video}) == 1]
    several = [video for video in every if video not in one]
    groups = [
        (f"{len(several)} of several objects", scores["per_sentence"]["several_objects"], several),
        (f"{len(one)} of one object", scores["per_sentence"]["one_object"], one),
        ("all, mean over sentences", scores["per_sentence"], every),
    ]
    rows = [[name, s["samples"], s["j_and_f"], _interval(group)] for name, s, group in groups]
    protocol = scores["davis_unsupervised"]["mean"]["j_and_f"]
    rows.append(["all, by the published protocol", scores["samples"], protocol, ""])
    return table("videos | sentences | J&F | 95 % interval", rows)


def _interval(group: list[list[dict[str, str]]]) -> str:
    if len(group) < FEWEST_CLIPS:
        return "too few videos"
    scores = [[(float(row["j"]) + float(row["f"])) / 2 for row in video] for video in group]
    sums, counts = drawn_sums(np.array([(sum(video), len(video)) for video in scores])).T
    low, high = percentile_interval(sums / counts, len(scores))
    return f"{low:.2f} to {high:.2f}"


def held_back() -> str:
    """List the scores of `losh_sam2` on data on which nothing was tuned."""
    rows = recorded("real_video/held_back.csv")
    shown = "data", "sentences", "measure", "score"
    return table(" | ".join(shown), ([row[key] for key in shown] for row in rows))


def presence() -> str:
    rows = []
    for nouns in "COCO's classes", "other nouns":
        rows.append([nouns])
        for there, fault in ("no", 1), ("yes", 0):
            where = {"nouns": nouns, "there": there}
            masked = column("real_video/losh_sam2_presence.csv", "masked", **where)
            rows[-1] += [len(masked), masked.count(fault) / len(masked)]
    return table("| absent objects | share masked | present objects | share refused", rows)


def chooser() -> str:
    """Score the shipped chooser on each split of RefCOCO, RefCOCO+ and RefCOCOg."""
    rows = []
    for kind, name in {"": "RefCOCO", "_plus": "RefCOCO+", "g": "RefCOCOg"}.items():
        scores = recorded(f"objects/refcoco{kind}.json")
        for split in filter(scores.get, ("val", "testA", "testB", "test")):
            keys = ("box_accuracy", "box_accuracy_of_rules", "right_candidate")
            true_boxes = scores[f"{split}_true_boxes"]["box_accuracy"]
            rows.append([f"{name} {split}", *(scores[split][key] for key in keys), true_boxes])
    head = "box accuracy | chooser | hand-set rules | upper bound"
    return table(f"{head} | chooser on true boxes", rows)


def of_halves(half: str, score: str, row: str, against: str = "base") -> dict[str, float]:
    """Return a line of halves.csv. Where a plan tests it, `p` is the larger of its two p values."""
    where = {"half": half, "score": score, "row": row, "against": against}
    (line,) = (x for x in recorded(f"{_GAIN}/halves.csv") if where.items() <= x.items())
    x = {key: float(value) for key, value in line.items() if value and key not in where}
    if (half, score, row) == ("test", _DECIDING[0], "all"):  # the first plan's only comparison
        x |= {"holm_seeds": x["p_seeds"], "holm_videos": x["p_videos"]}
    elif (half, score) == ("test", _DECIDING[0]) and row != "base":
        x = _of_control(row, against) | x
    return x | ({"p": max(x["holm_seeds"], x["holm_videos"])} if "holm_seeds" in x else {})


def _of_control(row: str, against: str) -> dict[str, float]:
    keys = "difference", "low", "high", "holm_seeds", "holm_videos"
    x = {key: column(f"{_GAIN}/controls.csv", key, row=row, against=against)[0] for key in keys}
    return x | {"p": max(x["holm_seeds"], x["holm_videos"])}


def _tested(x: dict[str, float]) -> str:
    """Write a difference with its interval and any planned test, in bold if significant."""
    if "p" not in x:
        return _with_interval(x) if "low" in x else ""
    text = f"{_with_interval(x)}, p {x['p']:.3f}"
    return f"**{text}**" if x["p"] < 0.05 else text


def advice() -> str:
    """Show the README's four rows, pooled over both halves of JHMDB."""
    seconds = recorded(f"{_GAIN}/swapped/times.json")["cpu_seconds"]["train"]
    time = {
        row: mean(x for run, x in seconds.items() if run.rpartition("_")[0] == row)
        for row in _JHMDB_ROWS
    }
    rows = []
    for row, name in _JHMDB_ROWS.items():
        lines = (of_halves("both", score, row) for score in _DECIDING)
        cells = (
            ("**{:.3f}**" if x.get("p", 1) < 0.05 else "{:.3f}").format(x["mean"]) for x in lines
        )
        cpu = "1" if row == "base" else f"{time[row] / time['base']:.2f}"
        rows.append([name, *cells, cpu, "two" if row == "all" else "one"])
    head = "accuracy: same action | other action | relative training time | streams at inference"
    return table(f"trained as | {head}", rows)


def jhmdb_halves() -> str:
    """Compare the four rows with the base, on both halves of JHMDB and on each."""
    rows = []
    for half in ("both", "test", "dev"):
        for row, name in _JHMDB_ROWS.items():
            same, other = (of_halves(half, score, row) for score in _DECIDING)
            beside = (of_halves(half, x, row)["mean"] for x in ("right_all_pairs", "mean_iou"))
            cells = same["mean"], _tested(same), other["mean"], _tested(other), *beside
            rows.append([f"{half}: {name.removeprefix('the ')}", *cells])
    head = "same action | minus the base | other action | minus the base | all pairs"
    return table(f"scored half: row | {head} | single clips", rows)


def jhmdb_among() -> str:
    """Compare the rows that train on short texts with each other, on both halves."""
    rows = (
        [f"{_JHMDB_ROWS[row]} minus {_JHMDB_ROWS[other]}"]
        + [_tested(of_halves("both", score, row, other)) for score in _DECIDING]
        for row, other in (("short", "augmentation"), ("all", "augmentation"), ("all", "short"))
    )
    return table("both halves | same action | other action", rows)


def jhmdb_other_scores() -> str:
    """Show the differences in the scores that decide nothing, on both halves."""
    scores = {
        "right_all_pairs": "all pairs: right person",
        "pairs_mean_iou": "all pairs: mean IoU",
        "mean_iou": "single clips: mean IoU",
        "map_all_queries": "single clips: mAP",
    }
    rows = []
    for score, name in scores.items():
        base, *others = (of_halves("both", score, row) for row in _JHMDB_ROWS)
        rows.append([name, *(_tested(x) or f"{x['mean'] - base['mean']:+.3f}" for x in others)])
    return table(" | ".join(["both halves, minus the base", *[*_JHMDB_ROWS.values()][1:]]), rows)


def jhmdb_folder() -> str:
    """Condense the table by set that `losh ablation show` wrote of JHMDB as a folder."""
    page = (ROOT / "metrics/own_clips/jhmdb/ablation.md").read_text(encoding="utf-8")
    cells: dict[str, list[str]] = {}
    for kind in ("same_action", "other_action"):
        for line in (line for line in page.splitlines() if f"| {kind} " in line):
            _, row, _, _, iou, iou_gain, accuracy, gain = map(str.strip, line.split("|")[1:-1])
            cells.setdefault(row, []).extend([gain or accuracy, iou_gain or iou])
    head = "row | same action: accuracy | mean IoU | other action: accuracy | mean IoU"
    return table(head, ([name, *cells[row]] for row, name in _JHMDB_ROWS.items()))


def jhmdb_controls() -> str:
    """Show the rows that were scored on the test half alone."""
    rows = []
    for row, name in _CONTROLS.items():
        same, *beside = (
            mean(column(f"{_GAIN}/runs.csv", x, row=row)) for x in (*_DECIDING, "mean_iou")
        )
        rows.append([name, same, *(_tested(_of_control(row, x)) for x in ("base", "all")), *beside])
    head = "same action | minus the base | minus LoSh | other action | single clips"
    return table(f"test half | {head}", rows)


def _with_interval(x: dict[str, float]) -> str:
    return "{difference:+.3f} ({low:+.3f} to {high:+.3f})".format_map(x)


def jhmdb_cues() -> str:
    """Split each row's gain on both halves by what tells the two people apart."""
    names = {"sex": "sex", "colour": "the top's colour alone", "age": "adult or baby"}
    rows = recorded(f"{_GAIN}/cues_of_both.csv")
    by_cue = {one["cue"]: one for one in rows}
    cells: dict[str, list[Any]] = {
        "pairs": [f"{int(one['pairs']):,}" for one in by_cue.values()],
        "the base": [float(one["base"]) for one in by_cue.values()],
    }
    for one in rows:
        x = {key: float(one[key]) for key in ("difference", "low", "high")}
        cells.setdefault(f"gain of {_JHMDB_ROWS[one['row']]}", []).append(_with_interval(x))
    head = " | ".join(["both halves; the sentences differ in", *(names[cue] for cue in by_cue)])
    return table(head, ([name, *each] for name, each in cells.items()))


def jhmdb_rates() -> str:
    """Show the base of `losh_jhmdb_dinov2_dev` at each multiple of its learning rates."""
    file, rows = "real_video/jhmdb_gain/tuning.csv", []
    changes = {row["changes"] for row in recorded(file)}
    for name, rate in {
        "a third": ["0.00067"],
        "the recipe's": [],
        "three times": ["0.006"],
    }.items():
        (run,) = (x for x in changes if re.findall(r"train\.learning_rate=(\S+)", x) == rate)
        scores = (column(file, key, changes=run) for key in ("pairs_mean_iou", "right_same_action"))
        rows.append([name, *map(mean, scores)])
    return table("the base's rates | pairs' mean IoU | right person, same action", rows)


def jhmdb_samwise() -> str:
    """Return the means over seeds of SAMWISE and the small SgMg on the dev half's own split."""
    name, rows = "real_video/jhmdb_samwise.csv", []
    for run in dict.fromkeys((x["model"], x["sentences"], x["row"]) for x in recorded(name)):
        where = dict(zip(("model", "sentences", "row"), run, strict=True))
        title = {"samwise": "SAMWISE", "sgmg": "small SgMg"}[run[0]] + " + LoSh" * (run[2] == "all")
        scores = [column(name, key, **where) for key in (*_DECIDING, "pairs_mean_iou", "mean_iou")]
        rows.append([title + ", shuffled" * (run[1] != "true"), len(scores[0]), *map(mean, scores)])
    return table(
        "model | seeds | same action | other action | pairs' mean IoU | single clips'", rows
    )


def headline() -> str:
    """Compare LoSh with its tuned base on the clips that guided no choice."""
    runs = recorded("default.json")["other_clips"]
    parts = {"**long**": runs["long"], "already short": runs["already_short"], "all": runs}
    between = "{low:.2f} to {high:.2f}".format_map
    rows = (
        [kind, str(one["sentences"]), mean(one["base"]), mean(one["losh"])]
        + [f"{mean(one['losh']) - mean(one['base']):.2f}"]
        + [between(one[key]) for key in ("over_runs", "over_clips")]
        for kind, one in parts.items()
    )
    head = "LoSh | gain | paired 95 % interval: t-test over runs | bootstrap over clips"
    return table(f"sentences | number | mean IoU: the tuned base | {head}", rows)


def default() -> str:
    """Show the default's ablation."""
    runs = {
        "**LoSh**": ("all", ""),
        "without cross-attention": ("-cross_attention", ""),
        "without the intersection loss": ("-intersection", ""),
        "with it at weight 10": ("all", "train.losses.intersection=10.0"),
        "without the consistency loss": ("-consistency", ""),
        "with it at weight 40": ("all", "train.losses.consistency=40.0"),
        "without all three": ("short", ""),
    }
    rows = []
    for name, (row, weights) in runs.items():
        where = {"row": row, "changes": "", "weights": weights}
        iou, stability = (
            mean(column("default_ablation.csv", x, **where)) for x in ("mean_iou", "stability")
        )
        more = recorded("default.json")["rows"][weights or row]
        inside = mean(more["inside"]) if "inside" in more else ""
        rows.append([name, iou, more.get("mean_iou", ""), inside, stability])
    head = "means of three seeds | mean IoU | minus LoSh (95 % interval over clips, p over seeds)"
    return table(f"{head} | long mask inside the short | stability", rows)


def flow_methods() -> str:
    """Compare the methods of optical flow."""
    runs = recorded("real_video/flow_methods.json")
    titles = {
        "raft_ours": "RAFT-small, our weights (**the default**)",
        "raft_ours_12": "the same, 12 iterations",
        "raft_original": "RAFT-small, original weights (**`losh_jhmdb_dinov2`**)",
        "raft_original_12": "the same, 12 iterations",
        "dis": "`dis`",
        "farneback": "`farneback`",
    }
    rows = []
    for name, title in titles.items():
        shapes, real = runs["moving_shapes"][name], runs["jhmdb_sentences"][name]
        errors = [shapes[key] for key in ("endpoint_error", "endpoint_error_on_objects")]
        ratios = [real[key] for key in ("error_ratio", "error_ratio_on_objects")]
        rows.append([title, *errors, shapes["error_ratio"], *ratios])
    zero = [shapes[f"zero_flow_endpoint_error{part}"] for part in ("", "_on_objects")]
    head = (
        "method | MovingShapes: end-point error, px | on objects | warp error | "
        "JHMDB: warp error | on people"
    )
    return table(head, [*rows, ["zero flow", *zero, 1.0, 1.0, 1.0]], digits=2)


def speed() -> str:
    """Show the time and memory of `losh_sam2`."""
    runs = [case["this"] for case in recorded("real_video/losh_sam2_speed.jsonl") if "this" in case]
    rows = []
    for clips in runs[:3], runs[3:]:
        frames, seconds = ([run[key] for run in clips] for key in ("frames", "cpu_seconds"))
        spans = (sorted({round(min(values)), round(max(values))}) for values in (frames, seconds))
        peak = max(run["peak_megabytes"] for run in clips) / 1000
        rows.append([*(" to ".join(map(str, x)) for x in spans), sum(seconds) / sum(frames), peak])
    return table("frames | CPU seconds per clip | per frame | peak memory, in GB", rows, digits=1)


def own_clips() -> str:
    """Score the recipe `my_videos`. metrics/ does not count the labelled frames."""
    nuclei, folds = recorded("own_clips/nuclei.json"), recorded("own_clips/larynx.json")
    sample, whole = nuclei["untrained"]["test"], nuclei["test"]
    pictures = f"nuclei, {sample['sampled_videos']} of the test pictures"
    rows = [
        [pictures, 40, sample["j_and_f"], sample["trained_j_and_f"]],
        ["nuclei, all 80", 40, "not run", whole["j_and_f"]],
        ["larynx, 9 sentences", 162, *(s["test"]["j_and_f"] for s in (folds["untrained"], folds))],
    ]
    counts = (
        'J&F does not notice merged objects. At IoU 0.5, "all the nuclei" finds {matched_objects:,}'
        " nuclei,\nmisses {missed_objects} and adds {false_objects} false ones."
    )
    head = "test J&F | labelled training frames | `losh_sam2` | trained"
    sgmg = column("own_clips/larynx_dinov2.csv", "j_and_f", dataset="my_clips test")
    other = (
        f"On the larynx, `my_clips_dinov2` without LoSh has {min(sgmg):.2f} to {max(sgmg):.2f} "
        "(three seeds, trained only on frames that show the object)."
    )
    return f"{table(head, rows, digits=2)}\n\n{counts.format(**whole)}\n{other}"


def pages() -> dict[Path, str]:
    """Return the text of each page that may have tables, with these written anew."""

    def fill(block: re.Match[str]) -> str:
        return f"{block[1]}\n{globals()[block[2]]()}\n\n{block[3]}"

    fronts = ROOT / "README.md", ROOT / "metrics" / _GAIN / "README.md"
    paths = [*fronts, *sorted((ROOT / "docs").rglob("*.md"))]
    return {path: BLOCK.sub(fill, path.read_text(encoding="utf-8")) for path in paths}


if __name__ == "__main__":
    written = pages()
    for path, text in generated((ROOT / PARAMS).read_text(encoding="utf-8")).items():
        written[ROOT / path] = text
    for path, text in written.items():
        path.write_text(text, encoding="utf-8")
