"""On which frames and sentences the untrained model is tried."""

from types import SimpleNamespace

import pandas as pd

from losh.video_tool.trained_head.untrained import _probes, _sample, _single_frames
from losh.video_tool.zero_shot.find import Search


def test_a_subject_is_tried_by_the_sentences_of_the_instance_that_its_frames_show():
    store = SimpleNamespace(videos={"yard": {"instances": {"0": [1], "5": [2], "9": [2]}}})
    texts = ["the dog on the left", "the dog on the right"]
    table = pd.DataFrame({"video": "yard", "text": texts, "instance": [1, 2]})
    (search,) = _probes(store, table, set(), dict.fromkeys(texts, "dog")).values()
    assert (search.frames, search.rows["text"].tolist()) == ([5, 9], texts[1:])


def test_the_sample_has_enough_clips_of_each_subject_in_each_split():
    rows = [(f"{split}{i}", split, "cell") for split in ("valid", "test") for i in range(9)]
    table = pd.DataFrame([*rows, ("test8", "test", "tool")], columns=["video", "split", "subject"])
    drawn = table[table["video"].isin(_sample(table, 3))].groupby(["split", "subject"]).size()
    assert drawn["valid", "cell"] == 3 and drawn["test", "tool"] == 1
    assert drawn["test", "cell"] in (3, 4) and len(_sample(table, None)) == 18


def test_single_frames_go_to_the_subjects_with_the_fewest_clips():
    shown = {"0": ["1"], "4": ["1", "2"], "9": []}
    store = SimpleNamespace(videos={name: {"instances": shown} for name in "abcdev"})
    rows = [(name, "cell", "1") for name in "abcdev"] + [("e", "tool", "2")]
    table = pd.DataFrame(rows, columns=["video", "subject", "instance"])
    tried = {"v": Search(table[table["video"] == "v"])}
    none, one, many = (_single_frames(store, table, tried, most) for most in (0, 1, 9))
    assert not none and [*one] == ["e"] and one["e"].frames == [4]
    assert one["e"].rows["subject"].tolist() == ["cell", "tool"]
    assert len(many) == 2 and "v" not in many
