"""On which frames and sentences the untrained model is tried."""

from types import SimpleNamespace

import pandas as pd

from losh.masking.zero_shot.untrained import _probes


def test_a_subject_is_tried_by_the_sentences_of_the_instance_that_its_frames_show():
    store = SimpleNamespace(videos={"yard": {"instances": {"0": [1], "5": [2], "9": [2]}}})
    texts = ["the dog on the left", "the dog on the right"]
    table = pd.DataFrame({"video": "yard", "text": texts, "instance": [1, 2]})
    (search,) = _probes(store, table, set()).values()
    assert (search.frames, search.rows["text"].tolist()) == ([5, 9], texts[1:])
