"""Objects are scored one by one."""

from types import SimpleNamespace

import numpy as np
import pandas as pd

from losh.core.media.masks import encode_mask
from losh.core.media.stores import Annotation
from losh.evaluate.instances import count_objects, object_scores, plural_sentences
from losh.video_tool.candidates.candidate import Candidate, FoundObject


def span(start, end, zoom=1):
    mask = np.zeros((2 * zoom, 100 * zoom), bool)
    mask[:, start * zoom : end * zoom] = True
    return encode_mask(mask)


def scores(*found):
    true = {"1": span(0, 10), "2": span(10, 20), "3": span(30, 40), "4": span(0, 0)}
    truth = Annotation(true | {"tool": span(50, 60)}, (2, 100), span(90, 100))
    masks = FoundObject.in_frame([Candidate(1, [x]) for x in found], 0).objects(truth.size)
    return [*object_scores([count_objects(masks, truth, "12345")]).values()]


def test_two_objects_that_are_taken_for_one_are_both_missed():
    assert scores(span(0, 10), span(10, 19), span(30, 40), None) == [1, 3, 0, 0]
    assert scores(span(0, 20), span(30, 40)) == [1 / 4, 1, 2, 1]


def test_a_second_mask_and_another_kind_are_false_but_one_on_void_is_not():
    assert scores(span(0, 10), span(0, 9), span(50, 60), span(91, 99)) == [1 / 5, 1, 2, 2]


def test_one_mask_of_another_size_and_none_count_too():
    assert scores(span(0, 10, zoom=2)) == [1 / 3, 1, 2, 0]
    assert scores() == [0, 0, 3, 0] and not object_scores([]) and not object_scores([(0, 0, 0)])


def test_only_sentences_of_several_objects_are_counted():
    store = SimpleNamespace(videos={"a": {"unions": {"all": ["1", "2"]}}})
    table = pd.DataFrame(
        {"video": "a", "text": ["cells", "the left cell"], "instance": ["all", "1"]}
    )
    assert plural_sentences(store, table) == {"cells"}
