"""JHMDB's AVIs, its halves by source video, and pairs of its clips side by side."""

import shutil
from collections import Counter
from dataclasses import replace

import numpy as np
import pytest
from fixtures.dataset_fixtures import make_jhmdb, one_line_error
from fixtures.tiny_training import ROOT, SHARED

from losh.checks.stage_needs import require_settings
from losh.core.configuration import check_params
from losh.core.dotted import with_values
from losh.core.params import PairsParams, PublishedParams
from losh.core.recipes import recipe_values
from losh.data.clips.pairing import OTHER, SAME, Clip, draw_pairs, kind_of, source_of
from losh.data.datasets.published.jhmdb_sentences import part_of
from losh.data.datasets.reader import reader_class

DEV = SHARED / "jhmdb_dev"
real = pytest.mark.skipif(not DEV.is_dir(), reason=f"{DEV} is missing")


def chosen(params, root=DEV):
    reader = reader_class(params.kind)(params.kind, params.kind, root)
    return replace(reader, record=reader.choose(params))


@pytest.mark.parametrize(
    ("one", "other", "same_action", "kind"),
    [
        ("a man is running", "woman running", True, SAME),
        ("man in red shirt running", "a man in a blue tshirt is running", True, SAME),
        ("man in red shirt running", "a man is running", True, None),
        ("man in red shirt running", "man in blue shorts running", True, None),
        ("man in grey running", "man in red and gray running", True, None),
        ("man kicking a red ball", "man kicking a blue ball", True, None),
        ("boy running", "man running", True, None),
        ("a person is running", "woman running", True, None),
        ("man running", "man sitting", False, OTHER),
        ("man runs", "a man is running up the stairs", False, None),
    ],
)
def test_no_sentence_may_fit_both_people(one, other, same_action, kind):
    a, b = Clip("a", "run", "x", one), Clip("b", "run" if same_action else "sit", "y", other)
    assert kind_of(a, b) == kind_of(b, a) == kind
    assert kind_of(a, replace(b, source="x")) is None


def test_pairs_cover_the_clips_evenly_and_leave_out_words_for_sides():
    clips = [Clip(str(i), "run", str(i), f"{('man', 'girl')[i % 2]} running") for i in range(8)]
    clips.append(Clip("left", "run", "left", "man on the left running"))
    pairs = list(draw_pairs(clips, SAME, 0))
    assert len({frozenset(pair) for pair in pairs}) == len(pairs) == 16
    assert {clip for pair in pairs[:4] for clip in pair} == set(clips[:8])
    assert {left.person for left, _ in pairs} == {"man", "girl"}
    assert pairs == list(draw_pairs(clips[::-1], SAME, 0)) != list(draw_pairs(clips, SAME, 1))


def test_a_source_video_may_have_an_action_in_its_name():
    assert source_of("How_to_run_fast_walk_f_cm_np1_le_med_3") == "how_to_run_fast"


def test_a_pair_names_the_sources_of_both_its_clips(tmp_path):
    """The intervals over videos draw these."""
    root = make_jhmdb(tmp_path, videos=2)
    reader = reader_class("jhmdb_pairs")("pairs", "jhmdb_pairs", root)
    clips = sorted(reader.texts, reverse=True)
    pair = {"split": "test", "kind": SAME, "clips": clips, "frames": [1]}
    (video,) = replace(reader, record={"pairs": {"pair": pair}}).videos()
    assert video.sources == tuple(map(source_of, clips)) and len({*video.sources}) == 2


@pytest.fixture(scope="module")
def mixed(tmp_path_factory):
    """Clips in every part, whose sentences give pairs of both kinds."""
    root = make_jhmdb(tmp_path_factory.mktemp("jhmdb"), videos=40, num_frames=6)
    rows = ["video_id,query"]
    for i, clip in enumerate(sorted(root.glob("Rename_Images/*/*"))):
        action = ("sit", "run")[i // 2 % 2]
        for folder in (root / "Rename_Images", root / "puppet_mask"):
            (folder / action).mkdir(exist_ok=True)
            (folder / clip.parent.name / clip.name).rename(folder / action / clip.name)
        rows.append(f'"{clip.name}",{("man", "woman")[i % 2]} {action}s')
    (root / "jhmdb_annotation.txt").write_text("\n".join(rows))
    return root


def test_the_two_splits_score_each_clip_once_and_never_a_source_that_they_train_on(mixed):
    scored = []
    for split in ("halves", "swapped"):
        clips = chosen(PublishedParams(kind="jhmdb_sentences", split=split), mixed).videos()
        params = PairsParams(kind="jhmdb_pairs", split=split, train_pairs=4, test_pairs=40)
        pairs = chosen(params, mixed).videos()
        assert Counter(pair.split for pair in pairs) == {"train": 4, "test": 40}
        train, test = (
            {source for video in clips + pairs if video.split == side for source in video.sources}
            for side in ("train", "test")
        )
        assert train and test and train.isdisjoint(test)
        assert {(v.split, len(v.annotated)) for v in clips} == {("train", 1), ("test", 3)}
        scored += [clip.video for clip in clips if clip.split == "test"]
    assert len(scored) == len({*scored}) == 40


def test_swapped_pairs_join_clips_of_the_whole_dev_half(mixed):
    params = PairsParams(kind="jhmdb_pairs", split="swapped", train_pairs=0, test_pairs=40)
    reader = chosen(params, mixed)
    joined = {frozenset(map(part_of, video.sources)) for video in reader.videos()}
    assert frozenset({"fit", "validation"}) in joined
    in_dev_half = sum(part_of(source_of(clip)) != "test" for clip in reader.texts)
    assert reader.presence() == [("test", True)] * in_dev_half


def test_halves_that_are_swapped_in_one_dataset_only_are_refused():
    def check(*names):
        changes = {f"datasets.jhmdb_{name}.split": "swapped" for name in names}
        values = recipe_values("losh_jhmdb_dinov2", ROOT / "recipes")
        require_settings(check_params(with_values(values, changes)))

    check("pairs", "sentences")
    for name in ("pairs", "sentences"):
        with one_line_error("clips of the training would be scored"):
            check(name)


@real
@pytest.mark.integration
def test_the_dev_half_is_split_by_source_video():
    videos = chosen(PublishedParams(kind="jhmdb_sentences", split="dev")).videos()
    assert len(videos) == 461 and all(part_of(v.sources[0]) != "test" for v in videos)
    train, val = ({v.sources for v in videos if v.split == split} for split in ("train", "val"))
    assert len(train) > 2 * len(val) > 0 and train.isdisjoint(val)
    assert {(v.split, len(v.annotated)) for v in videos} == {("train", 1), ("val", 3)}


@real
def test_a_pair_shows_both_clips_with_their_own_masks_and_sentences():
    params = PairsParams(
        kind="jhmdb_pairs", split="dev", train_pairs=16, test_pairs=4, same_action=0.25
    )
    reader = chosen(params)
    kinds = Counter((pair["split"], pair["kind"]) for pair in reader.record["pairs"].values())
    assert kinds == {("train", SAME): 3, ("train", OTHER): 9, ("val", SAME): 2, ("val", OTHER): 2}
    video = reader.videos()[0]
    (t,) = video.annotated
    frame, masks = list(reader.frames(video))[t][0], reader.masks(video, t)
    clips = reader.record["pairs"][video.video]["clips"]
    for i, (name, expression) in enumerate(zip(clips, reader.expressions(), strict=False)):
        clip, side = reader.singles.clip(name), np.s_[:, 320 * i : 320 * (i + 1)]
        assert expression.text == reader.texts[name]
        np.testing.assert_array_equal(frame[side], list(reader.singles.frames(clip))[t][0])
        mask, alone = masks[expression.instance], reader.singles.masks(clip, t)["1"]
        assert (mask[side] == alone).all() and mask.sum() == alone.sum() > 0
    with one_line_error("test_pairs"):
        chosen(params.model_copy(update={"test_pairs": 5000}))


@real
def test_a_cut_avi_names_itself(tmp_path):
    avi = min(DEV.glob("videos/*/*.avi"))
    cut = tmp_path / avi.relative_to(DEV)
    cut.parent.mkdir(parents=True)
    cut.write_bytes(avi.read_bytes()[: avi.stat().st_size * 4 // 5])
    (tmp_path / "puppet_mask").symlink_to(DEV / "puppet_mask")
    shutil.copy(DEV / "jhmdb_annotation.txt", tmp_path)
    reader = chosen(PublishedParams(kind="jhmdb_sentences"), tmp_path)
    with one_line_error(avi.name):
        list(reader.frames(reader.clip(avi.stem)))
