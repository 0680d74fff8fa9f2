"""How a new sentence is read as a training sentence, and which clips are held out for that."""

import numpy as np
import pandas as pd
import pytest
from fixtures.study import NAME, my_videos

from losh.data.clips.batches import GlobalBatches
from losh.data.clips.samples import Sample
from losh.data.validation import held_out_videos
from losh.legacy.fallback import FOREIGN, Reading, read_as, with_foreign
from losh.video_tool.trained_head.subjects import Subject
from losh.video_tool.trained_head.words import synonym_of
from losh.video_tool.words.wording import places_of, subject_name


def embed(text):
    counts = np.bincount([ord(c) % 32 for c in text], minlength=32)
    return counts / np.linalg.norm(counts)


def pairs(*sentences):
    return tuple((text, text) for text in sentences)


SIDES = pairs("the car on the left", "the car on the right")


def test_sentences_are_grouped_by_their_noun():
    texts = "the surgical tools", "a surgical tool on the left", "fat", "a car"
    assert [*map(subject_name, texts)] == ["surgical tool", "surgical tool", "fat", "car"]


@pytest.mark.parametrize(
    ("sentence", "known", "expected"),
    [
        ("rightmost car", SIDES, Reading(SIDES[1:])),
        ("left car, please", SIDES, Reading(SIDES[:1])),
        ("all cars", SIDES, Reading(SIDES)),
        ("the left car", (*SIDES[1:], *pairs("cars")), Reading(pairs("cars"), ("left",))),
        (
            "a blue truck",
            pairs("the red truck", "the blue truck"),
            Reading(pairs("the blue truck")),
        ),
    ],
)
def test_a_sentence_is_read_as_the_nearest_of_its_place(sentence, known, expected):
    assert read_as(sentence, known, embed, places_of) == expected


def test_another_name_needs_a_near_embedding_and_another_last_noun():
    known, encoders = ["intubation tube", "tumor"], [(embed, 0.9)]
    names = ["tube", "suction tube", "tumour", "dog"]
    found = [synonym_of(name, known, encoders) for name in names]
    assert found == ["intubation tube", None, "tumor", None]


def test_a_tie_in_an_earlier_file_stays_with_the_untrained_model():
    assert [Subject([], 1, score, 0.5, True).pays for score in (0.51, 0.6)] == [False, True]


def test_the_only_clip_of_a_subject_is_never_held_out(tmp_path):
    rows = [("a", "the tumor"), ("a", "the tool"), ("b", "the tools"), ("c", "the tube")]
    table = pd.DataFrame(rows, columns=["video", "text"]).assign(split="train")
    params = my_videos(tmp_path, train__validation_fraction=0.5)
    subjects = {text: subject_name(text) for text in table["text"]}
    for seed in range(6):
        seeded = params.model_copy(update={"train": params.train.model_copy(update={"seed": seed})})
        assert held_out_videos(NAME, table, seeded, None, subjects) == {"b"}
    assert held_out_videos(NAME, table[table["video"] != "b"], params, None, subjects) == set()


def test_each_window_gets_one_sentence_about_a_subject_that_its_video_lacks():
    rows = [("a", "the tumor"), ("a", "the tool"), ("b", "the tools"), ("c", "the tube")]
    samples = [
        Sample("", "d", video, "", "", "1", text, text, (t,), (0,), dense=True)
        for video, text in rows
        for t in range(20)
    ]
    added = with_foreign(samples, {text: subject_name(text) for _, text in rows})[len(samples) :]
    assert len(added) == 60 and {one.instance for one in added} == {FOREIGN}
    asked = {video: {one.long for one in added if one.video == video} for video in "ab"}
    assert asked == {"a": {"the tube"}, "b": {"the tumor", "the tube"}}
    assert with_foreign(samples[:40], {"the tumor": "tumor", "the tool": "tool"}) == samples[:40]


@pytest.mark.parametrize("items", [4, 1000])
def test_an_epoch_of_given_steps_is_as_long_for_any_data(items):
    batches = GlobalBatches(["d"] * items, 4, seed=0, steps=5)
    first, second = ([r.index for step in batches.epoch(e) for r in step] for e in (0, 1))
    assert len(first) == 20 and first != second
    assert set(np.unique(first, return_counts=True)[1]) == {max(1, 20 // items)}
