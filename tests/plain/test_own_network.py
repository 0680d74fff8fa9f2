"""LoSh's parts outside the workflow: short texts, SAM 3, and that the stages run the same code."""

import runpy

import pytest
import torch
from fixtures import small_models as small
from fixtures.repository import ROOT

import losh
from losh.errors import UserError

LONG = "a man in black on the left riding a horse"


def test_a_string_gives_a_string_and_a_list_a_list(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert losh.shorten(LONG) == "a man in black on the left"
    assert losh.shorten([LONG, "a dog is running"], "subject") == ["a man in black", "a dog"]
    assert losh.shorten([]) == [] and not [*tmp_path.iterdir()]
    with pytest.raises(UserError, match=r"'subjects'.*subject_with_position"):
        losh.shorten(LONG, "subjects")
    for wrong in (None, b"a dog", [LONG, 3]):
        with pytest.raises(UserError, match="string"):
            losh.shorten(wrong)


@pytest.mark.parametrize(
    ("name", "loss"),
    [
        ("intersection_loss", "intersection"),
        ("consistency_loss", "consistency"),
        ("forward", "dice"),
    ],
)
def test_an_edit_of_each_public_part_changes_the_workflows_loss(name, loss, monkeypatch):
    model = small.small_model().eval()
    clips = small.small_clips(clips=1, frames=2, size=(40, 40), annotated=(1,))
    step = losh.TrainingStep(
        model, losh.Criterion(model.base, small.loss_params(), small.consistency_params())
    )
    texts, targets = small.sentence_ids((5,)), small.random_targets((1,), 1, (40, 40))
    batch = losh.TrainingBatch(clips, texts, texts, targets, small.random_flow(clips))
    owner = losh.nn.LongShortAttention if name == "forward" else losh.nn
    before, usual = step(batch)[loss], getattr(owner, name)
    assert step(batch)[loss] == before

    def edited(*arguments, **options):
        out = usual(*arguments, **options)
        return out + 1 if torch.is_tensor(out) else [x.flip(2) for x in out]

    monkeypatch.setattr(owner, name, edited)
    assert step(batch)[loss] != before


@pytest.mark.integration
def test_sam3_tells_equal_long_texts_apart_only_through_the_block():
    example = runpy.run_path(str(ROOT / "examples/own_network.py"))
    texts = ["the square is moving right"] * 2, losh.shorten(example["SENTENCES"])
    assert min(example["main"](*texts)) > 0.9
    assert min(example["main"](*texts, attend=False)) <= 0.5
