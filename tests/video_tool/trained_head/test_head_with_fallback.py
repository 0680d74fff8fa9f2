"""The recipe my_videos with tiny encoders, beside a scripted losh_sam2 that knows green things."""

import json
import shutil
from contextlib import chdir
from dataclasses import replace
from unittest.mock import ANY

import numpy as np
import pandas as pd
import pytest
import torch
from fixtures.dataset_fixtures import one_line_error
from fixtures.drawn_clip import draw_clip
from fixtures.frozen_encoders import save_frozen_encoders
from fixtures.losh_sam2_models import save_losh_sam2_models
from fixtures.study import NAME, my_videos, run_study, score_study, subjects_of, write_folder
from fixtures.tiny_training import tiny_params

import losh
from losh.bases.light.dense import DenseObjective, FineDecoder
from losh.cli import main
from losh.commands.summary import print_summary
from losh.core.media.j_and_f import j_and_f
from losh.core.media.masks import encode
from losh.core.media.resizing import InputSize
from losh.core.media.stores import FrameStore
from losh.core.runtime.files import write_json
from losh.data.clips.batches import make_batch
from losh.data.clips.dataset import ClipDataset
from losh.errors import UserError
from losh.networks.losh.header import LEARNT, config_of
from losh.networks.losh.structures import Targets
from losh.networks.pretrained.frozen.vision import FrameEncoders
from losh.report.dataset import DatasetSection
from losh.train.inputs import load_train_samples
from losh.video_tool.candidates.candidate import Candidate, Ranking
from losh.video_tool.predict.predict import Session
from losh.video_tool.tracking.shot_tracker import ShotTracker
from losh.video_tool.trained_head import untrained
from losh.video_tool.trained_head.subjects import Baseline
from losh.video_tool.trained_head.targets import Ids, PhraseTarget
from losh.video_tool.trained_head.validation import Validation
from losh.video_tool.zero_shot.losh_sam2 import LoshSam2

SIZE, FRAMES = (64, 96), 6
SPLITS = {"a": "train", "b": "train", "v": "valid", "t": "test"}
CLIPS = {name: draw_clip(9 * i, FRAMES, SIZE, absent={1: {2}}) for i, name in enumerate(SPLITS)}
TEST = CLIPS["t"]


def green_things(self, video, sentences):
    """Stands in for the search of losh_sam2."""
    images = [frame.image.astype(int) for frame in video.frames()]
    green = Candidate(1.0, [encode(x[..., 1] > x[..., 0] + 75) for x in images])
    return [Ranking(long, [green], fits="square" not in long) for long, _ in sentences]


@pytest.fixture(scope="module", autouse=True)
def scripted():
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(LoshSam2, "propose", green_things)
        yield


@pytest.fixture(scope="module")
def study(tmp_path_factory, scripted):
    """Only every second frame has masks. Returns the folder, the parameters and the scores."""
    root = tmp_path_factory.mktemp("study")
    rows = [
        f"{name},{text},{split},{number}"
        for name, split in SPLITS.items()
        for number, text in ((1, "the red square"), (2, "the green disc"))
    ]
    clips = {name: (clip.frames, clip.objects) for name, clip in CLIPS.items()}
    write_folder(root / "clips", clips, rows, lambda name, t: t % 2 == 0)
    tiny, folders = save_frozen_encoders(root), save_losh_sam2_models(root)
    folders |= {"sam2": folders["matcher"], "chooser": "rules"}
    params = my_videos(
        root,
        **{key: tiny[key] for key in ("model__backbone__checkpoint", "model__text_encoder")},
        **{f"zero_shot__{key}": value for key, value in folders.items()},
        model__backbone__layers=[1, 1],
        train__short_side=64,
        train__epochs=1,
        train__steps_per_epoch=80,
        train__batch_size=3,
        train__learning_rate=0.01,
    )
    (root / "params.yaml").write_text(json.dumps(params.by_section()))
    return root, params, run_study(root, params)


@pytest.fixture
def model(study):
    with chdir(study[0]):
        yield losh.load()


def score(masks, number):
    return np.mean([j_and_f(*pair) for pair in zip(masks, TEST.objects == number, strict=True)])


def test_each_subject_goes_to_the_model_that_is_better_on_valid(study):
    square, disc = (subjects_of(study[0])[name] for name in ("square", "disc"))
    assert square["choice"]["uses_head"] and not disc["choice"]["uses_head"]
    assert square["labelled_frames"] == 4
    assert square["splits"]["test"]["trained"] > 0.8 > 0.4 > square["splits"]["test"]["untrained"]
    assert disc["splits"]["test"]["trained"] == disc["splits"]["test"]["untrained"] > 0.9
    assert square["splits"]["test"]["head"] == square["splits"]["test"]["trained"]
    assert disc["splits"]["valid"]["head"] == pytest.approx(disc["choice"]["trained"], abs=1e-4)
    assert 0 < disc["splits"]["test"]["head"] < disc["splits"]["test"]["untrained"]
    assert study[2]["test"]["j_and_f"] > study[2]["untrained"]["test"]["j_and_f"] + 0.2


def test_no_choice_rests_on_a_test_clip(study):
    scores, table = Baseline.read(study[0] / "data", NAME).scores, subjects_of(study[0])
    for name in "square", "disc":
        assert scores[name] == [
            pytest.approx(table[name]["splits"]["valid"]["untrained"], abs=1e-4)
        ]


def test_the_file_knows_its_training_clips_and_its_code(study, monkeypatch):
    file = study[0] / "data/model/model.safetensors"
    videos = FrameStore(study[0] / "data/frames" / NAME).videos
    assert config_of(file)[LEARNT] == sorted(videos[name]["footage"] for name in "ab")
    usual = FineDecoder.forward
    monkeypatch.setattr(FineDecoder, "forward", lambda *x: usual(*x).tanh())
    with chdir(study[0]), one_line_error("model.safetensors", "train.start_from"):
        losh.load()


def test_the_library_gives_what_was_scored_and_leaves_an_absent_object_empty(study, model):
    square, disc = model.segment(study[0] / "clips/videos/t", ["the red square", "the green disc"])
    labelled = [j_and_f(square[t], TEST.objects[t] == 1) for t in (0, 2, 4)]
    scored = subjects_of(study[0])["square"]["splits"]["test"]["trained"]
    assert np.mean(labelled) == pytest.approx(scored, abs=0.005)
    assert not square[2].any() and score(disc, 2) > 0.9


def test_another_wording_is_read_as_the_trained_one(model):
    asked, trained = model.segment(TEST.frames, ["a red square", "the red square"])
    assert (asked == trained).all() and trained.any()
    assert score(model.segment(TEST.frames, "a square that slides"), 1) > 0.8


def test_a_word_that_the_head_would_ignore_is_refused_beside_a_second_object(model):
    assert score(model.segment(TEST.frames, "a shiny red square"), 1) > 0.8
    two = np.concatenate([CLIPS["a"].frames[:, :, :48]] * 2, 2)
    with pytest.raises(UserError, match='"shiny"'):
        model.segment(two, "a shiny red square")


def test_scoring_treats_each_sentence_as_the_library_does(study, model, tmp_path, capsys):
    root, params = shutil.copytree(study[0], tmp_path / "copy"), study[1]
    refused = "the square under 9 pixels wide"
    answered = "the red square is sliding across the table", "a shiny square"
    with (root / "clips/expressions.csv").open("a") as table:
        table.writelines(f"t,{text},test,1\n" for text in (refused, *answered))
    scores = run_study(root, params, trains=False)
    rows = pd.read_csv(root / "data/evaluate" / NAME / "expressions.csv").set_index("text")
    with pytest.raises(UserError) as error:
        model.segment(TEST.frames, refused)
    assert rows["refused"].dropna().to_dict() == {refused: str(error.value)}
    assert rows["j"][refused] == pytest.approx(1 / 3, abs=1e-4), "one frame lacks the square"
    for text in answered:
        assert rows["j_and_f"][text] > 0.8 and score(model.segment(TEST.frames, text), 1) > 0.8
    assert run_study(root, params, trains=False) == scores, "also from kept results"
    capsys.readouterr()
    with chdir(root):
        print_summary()
    assert "count 1 of 7 sentences as empty masks" in capsys.readouterr().out


def test_scoring_looks_for_a_landmark_that_the_head_has_not_learnt(study, tmp_path):
    root = shutil.copytree(study[0], tmp_path / "copy")
    with (root / "clips/expressions.csv").open("a") as table:
        table.writelines(f"t,the square {x} of the lamp,test,1\n" for x in ("left", "right"))
    run_study(root, study[1], trains=False)
    rows = pd.read_csv(root / "data/evaluate" / NAME / "expressions.csv")
    assert sorted(rows["j"][rows["text"].str.contains("lamp")] > 0.8) == [False, True]


@pytest.mark.parametrize("clip", ["clips/videos/t", "clips/videos"])
def test_the_strict_command_fails_in_one_line_and_writes_nothing(study, tmp_path, capsys, clip):
    options = ["--strict", "--masks", str(tmp_path / "masks")]
    with chdir(study[0]), pytest.raises(SystemExit) as stopped:
        main(["predict", clip, "the red square", "the shiny square", *options])
    [line] = capsys.readouterr().err.splitlines()
    assert stopped.value.code == 1 and '"shiny"' in line and not [*tmp_path.iterdir()]


def test_the_library_is_strict_and_takes_the_camera_as_fixed_if_told(study):
    with chdir(study[0]):
        model = losh.load(settings=losh.Settings(strict=True, fixed_camera=True))
        assert model.tracker.params.fixed_camera
        assert score(model.segment(TEST.frames, "the red square"), 1) > 0.8
        with pytest.raises(UserError, match='"shiny"'):
            model.segment(TEST.frames, "the shiny square")
        with pytest.raises(UserError, match="my_videos"):
            losh.load("losh_sam2", settings=model.settings)


def test_other_objects_and_other_domains_are_left_to_the_untrained_model(model, capsys):
    assert score(model.segment(TEST.frames, "the person"), 2) > 0.9
    assert "no training sentence has its subject" in capsys.readouterr().err
    record = model.tracker.record
    opposite = (-np.array(record["footage"]["scenes"])).tolist()
    footage = record["footage"] | {"scenes": opposite}
    model.tracker = replace(model.tracker, record=record | {"footage": footage})
    assert not model.segment(TEST.frames, "the red square").any()
    assert "the training clips look different" in capsys.readouterr().err


def test_a_point_corrects_the_trained_masks(study, model, monkeypatch):
    monkeypatch.setattr(ShotTracker, "correct", lambda self, masks, *_: [None, *masks[1:]])
    [ranking] = model.candidates(TEST.frames, "the red square")
    click = losh.Prompt(0, point=(30, 20), exclude=True)
    masks = [frame.masks[0] for frame in model.track(TEST.frames, [[ranking.best, click]])]
    assert not masks[0].any() and masks[1].any()
    assert Session(None, None, print, is_corrected=True).model.name == "model.safetensors"


def test_a_second_evaluation_runs_neither_encoders_nor_the_untrained_model(study, monkeypatch):
    monkeypatch.delattr(LoshSam2, "propose")
    monkeypatch.delattr(FrameEncoders, "encode")
    assert score_study(*study[:2]) == study[2]


def test_losh_score_gives_the_stages_scores_and_searches_nothing_again(study, monkeypatch):
    monkeypatch.delattr(LoshSam2, "propose")
    monkeypatch.chdir(study[0])
    monkeypatch.setenv("LOSH_MY_CLIPS", "clips")
    main(
        ["score", "--model", "losh_sam2", "--model", "data/model/model.safetensors", "-o", "t.csv"]
    )
    table = pd.read_csv("t.csv").query("by == 'all'").set_index(["model", "split"])["j_and_f"]
    best = table[:, "test"].idxmax()
    for name, scores in (("losh_sam2", study[2]["untrained"]), (best, study[2])):
        for split in ("valid", "test"):
            assert table[name, split] == pytest.approx(scores[split]["j_and_f"], abs=1e-4)
    assert best == "data/model/model.safetensors"


def test_the_card_names_the_subjects_and_shows_one(study, tmp_path):
    with chdir(study[0]):
        main(["push-model", "me/head", "--licence", "mit", "--dry-run", str(tmp_path)])
    card = (tmp_path / "README.md").read_text()
    assert "subjects: disc, square" in card and 'VIDEO "the disc"' in card


def test_summary_and_report_say_where_training_helped(study, capsys):
    with chdir(study[0]):
        print_summary()
    said = capsys.readouterr().out
    assert "test, losh_sam2" in said and "before training" not in said
    assert "Training did not help for disc: losh_sam2 answers" in said
    section = DatasetSection(NAME, study[0], {})
    assert [row[-1] for row in section.subjects.rows] == ["losh_sam2", "head"]
    recorded = json.loads((study[0] / "data/evaluate" / NAME / "subjects.json").read_text())
    choices = [one["choice"] for one in recorded["subjects"]]
    assert [(one["paired_clips"], one["unpaired_clips"]) for one in choices] == [(1, 1)] * 2
    assert [len(case.tiles) for case in section.subject_cases] == [3, 3]


def test_a_subject_that_valid_lacks_is_tried_on_training_frames(study, tmp_path):
    root = shutil.copytree(study[0], tmp_path / "copy")
    table = root / "clips/expressions.csv"
    table.write_text(table.read_text().replace("v,the green disc,valid,2\n", ""))
    params = study[1]
    short = params.train.model_copy(update={"steps_per_epoch": 1})
    run_study(root, params.model_copy(update={"train": short}))
    disc = subjects_of(root)["disc"]["choice"]
    assert not disc["held_out"] and not disc["uses_head"] and disc["untrained"] > 0.9


def test_training_frames_add_evidence_if_the_stage_has_time_to_spare(
    study, model, tmp_path, monkeypatch
):
    root = shutil.copytree(study[0], tmp_path / "copy")

    def baseline(spare):
        monkeypatch.setattr(untrained, "SPARE", spare)
        untrained.find_for(NAME, study[1], root / "data", root / "scratch")
        return Baseline.read(root / "data", NAME)

    before, after = baseline(0), baseline(0.2)
    assert [*before.clips] == ["v"] and sorted(after.clips) == ["a", "b", "v"]
    assert after.scores == before.scores and after.clips["a"]["the green disc"] > 0.9
    record = Validation(study[1], root / "data").run(model.tracker.network.predictor)[0]
    for name, one in record["subjects"].items():
        assert (one["paired_clips"], one["unpaired_clips"]) == (1, 2)
        assert one["trusted"] == (name == "square")


def test_the_stored_scores_of_release_0_5_serve(study, model, tmp_path):
    root = shutil.copytree(study[0], tmp_path / "copy")
    path = root / "data/candidates" / NAME / "untrained.json"
    earlier = {key: value for key, value in json.loads(path.read_text()).items() if key != "clips"}
    write_json(path, earlier | {"places": {}})
    old = Validation(study[1], root / "data")
    record = json.loads(json.dumps(old.run(model.tracker.network.predictor)[0]))
    # Such a file has no scores of training clips, so the gain rests on the held-out ones alone.
    assert record["subjects"] == {
        name: one | {"unpaired_clips": 0, "gain": ANY}
        for name, one in model.tracker.record["subjects"].items()
    }
    assert old.targets.samples() and old.baselines[NAME].scores == earlier["scores"]
    assert (
        model.tracker.subjects["square"].uses_head
        and subjects_of(root)["square"]["choice"]["uses_head"]
    )


def test_void_pixels_and_padding_get_no_gradient(study):
    objective, void = DenseObjective(study[1].pipeline.losses), torch.zeros(1, 8, 12, dtype=bool)
    void[..., :4] = True
    target = Targets(torch.zeros(1, 1, 8, 12, dtype=bool), 0, torch.tensor([False]), void=void)
    logits = torch.zeros(1, 1, 2, 4, requires_grad=True)
    losses = objective.losses(None, logits, objective.prepare_targets([target], (8, 16)), [], None)
    sum(loss.sum for loss in losses.values()).backward()
    assert logits.grad[0, 0].sign().tolist() == [[0, 1, 1, 0]] * 2


def test_a_foreign_sentence_counts_only_on_the_objects_that_are_named(study):
    samples = load_train_samples([NAME], study[0] / "data", dense=True)[0]
    square = next(one for one in samples if one.instance == "1")
    target = PhraseTarget(Ids(), elsewhere=0, full_weight=Ids([square.instance]))
    group = [
        square,
        replace(square, instance="", long="the bird", alike=(), make_target=target),
    ]
    clip = ClipDataset(study[0] / "data", [group], InputSize(*SIZE))[0]
    own, foreign = make_batch([clip], torch.device("cpu")).targets
    assert own.void is None and not foreign.masks[foreign.referred].any()
    assert torch.equal(foreign.void == 0, own.masks[own.referred]) and not foreign.void.all()


def test_a_fallback_needs_the_dense_head():
    with one_line_error("train.fallback needs"):
        tiny_params(train__fallback="losh_sam2")
