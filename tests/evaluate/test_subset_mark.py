"""The scores of an incomplete dataset, or of a training on one, say so."""

import json
import shutil
from pathlib import Path

import pytest
from fixtures.dataset_fixtures import make_refer_youtube_vos
from fixtures.mevis_fixture import make_mevis
from fixtures.scored_datasets import score, take_dataset
from fixtures.tiny_training import store_dataset

from losh.core.params import PublishedParams
from losh.data.datasets.published import mevis, refer_youtube_vos
from losh.data.sample_digest import record_left_out
from losh.evaluate.subset import mark_trial


@pytest.fixture
def tiny_is_whole(monkeypatch):
    for reader in (mevis.Reader, refer_youtube_vos.Reader):
        monkeypatch.setattr(reader, "counts", {})


def store(monkeypatch, name, *gone):
    source = Path(name).absolute()
    make_refer_youtube_vos(source, 2, 3, 0, 4, valid_masks="palette", valid_ids=True)
    for folder in gone:
        shutil.rmtree(source / folder)
    monkeypatch.setenv(f"LOSH_{name.upper()}", str(source))
    store_dataset(Path(), Path("data"), name, PublishedParams(kind="refer_youtube_vos"))


@pytest.mark.integration
@pytest.mark.usefixtures("tiny_is_whole")
def test_missing_videos_count_where_they_are_scored_or_trained_on(untrained, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    lost = "train/JPEGImages/train000001"
    store(monkeypatch, "d", lost, "valid/JPEGImages/valid000000", "valid/Annotations/valid000001")
    store(monkeypatch, "other", lost, "valid/JPEGImages/valid000000")
    scored, trained = "2 of 3 valid videos missing", "1 of 2 training videos missing"
    assert score(untrained)["subset"] == scored
    record_left_out(["d", "other"], Path("data"), Path("data/model"))
    score(untrained)
    main = json.loads(Path("metrics/main/d.json").read_text())["main"]["d"]
    assert main["subset"] == f"{scored}, {trained}, in other, {trained}"


@pytest.mark.integration
@pytest.mark.usefixtures("tiny_is_whole")
@pytest.mark.parametrize("fault", ["none", "a missing video", "a skipped video", "a trial"])
def test_a_submission_is_named_and_called_incomplete(fault, untrained, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    make_mevis(source := tmp_path / "d", train=0, valid_u=0, valid=2, num_frames=2)
    if fault == "a missing video":
        shutil.rmtree(source / "valid/JPEGImages/valid000001")
    monkeypatch.setenv("LOSH_D", str(source))
    store_dataset(Path(), Path("data"), "d", PublishedParams(kind="mevis"))
    if fault == "a skipped video":
        Path("data/frames/d/valid000001.zip").unlink()
    mark_trial(score(untrained, on_error="skip"), "d", 8 * (fault == "a trial"))
    scores = json.loads(Path("metrics/eval/d.json").read_text())
    assert "data/evaluate/d/submission.zip" in scores["submission"]
    assert ("incomplete" in scores["submission"]) == (fault != "none")
    assert ("subset" in scores) == (fault == "a trial")


@pytest.mark.integration
@pytest.mark.parametrize(
    ("kind", "missing"),
    [
        ("a2d_sentences", "of 6,654 published sentences missing"),
        ("refcoco", "of 10,834 val sentences missing"),
        ("refer_youtube_vos", "200 of 202 valid videos missing"),
        ("mevis", "49 of 50 valid_u videos missing"),
        ("refer_davis17", "of 30 valid videos missing"),
    ],
)
def test_shortened_tables_give_a_subset_that_is_not_for_upload(
    kind, missing, untrained, tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    take_dataset(kind)
    scores = score(untrained)
    assert missing in scores["subset"]
    # Refer-YouTube-VOS has all its masks here, so no score is lacking.
    assert scores.get("submission", "").startswith("do not upload") == (kind == "mevis")
    assert kind == "mevis" or "submission" not in scores
