"""How a new sentence is read as a training sentence, and which clips are held out for that."""

import numpy as np
import pandas as pd
import pytest
from fixtures.study import NAME, my_videos

from losh.data.clips.batches import GlobalBatches
from losh.data.validation import held_out_videos
from losh.video_tool.trained_head.words import synonym_of
from losh.video_tool.words.wording import subject_name


def embed(text):
    counts = np.bincount([ord(c) % 32 for c in text], minlength=32)
    return counts / np.linalg.norm(counts)


def test_sentences_are_grouped_by_their_noun():
    texts = "the surgical tools", "a surgical tool on the left", "fat", "a car"
    assert [*map(subject_name, texts)] == ["surgical tool", "surgical tool", "fat", "car"]


def test_another_name_needs_a_near_embedding_and_another_last_noun():
    known, encoders = ["intubation tube", "tumor"], [(embed, 0.9)]
    names = ["tube", "suction tube", "tumour", "dog"]
    found = [synonym_of(name, known, encoders) for name in names]
    assert found == ["intubation tube", None, "tumor", None]


def test_the_only_clip_of_a_subject_is_never_held_out(tmp_path):
    rows = [("a", "the tumor"), ("a", "the tool"), ("b", "the tools"), ("c", "the tube")]
    table = pd.DataFrame(rows, columns=["video", "text"]).assign(split="train")
    params = my_videos(tmp_path, train__validation_fraction=0.5)
    subjects = {text: subject_name(text) for text in table["text"]}
    index = {"videos": {video: {} for video in table["video"]}}
    for seed in range(6):
        seeded = params.model_copy(update={"train": params.train.model_copy(update={"seed": seed})})
        assert held_out_videos(NAME, table, seeded, index, subjects) == {"b"}
    assert held_out_videos(NAME, table[table["video"] != "b"], params, index, subjects) == set()


@pytest.mark.parametrize("items", [4, 1000])
def test_an_epoch_of_given_steps_is_as_long_for_any_data(items):
    batches = GlobalBatches(["d"] * items, 4, seed=0, steps=5)
    first, second = ([r.index for step in batches.epoch(e) for r in step] for e in (0, 1))
    assert len(first) == 20 and first != second
    assert set(np.unique(first, return_counts=True)[1]) == {max(1, 20 // items)}
