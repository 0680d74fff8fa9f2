"""Generated sentences say what is true of their scene, also after it is mirrored."""

import re
from collections import Counter
from functools import cache
from random import Random

import pytest
from fixtures.phrasings import row

from losh.video_tool.chooser import examples
from losh.video_tool.chooser.appearance import COLOURS, CUES
from losh.video_tool.chooser.generator import Generator
from losh.video_tool.chooser.inputs import Question
from losh.video_tool.chooser.vocabulary import ORDINALS, plural

LABELS = ["dog", "person", "car", "cat"]


@cache
def written(absent):
    found = []
    for seed in range(1500):
        generator = Generator(row("dog", "person", "dog", "person", "dog"), Random(seed), LABELS)
        found.append((generator, generator.write(absent)))
    return found


def test_every_sentence_has_its_objects_in_its_scene():
    for _, example in written(False):
        assert example.right and all(one in example.objects for one in example.right)
        assert example.several or len(example.right) == 1
        assert not re.search("[{}<@]", example.question.long)
    assert all(example.objects and not example.right for _, example in written(True))


def test_ordinals_count_from_the_named_side():
    sides = Counter()
    for generator, example in written(False):
        said = re.search(r"\b(\w+) \w+ from the (left|right)$", example.question.long)
        rank = said and next((k for k, nth in enumerate(ORDINALS) if said[1] in nth), None)
        if rank is not None:
            kind = [one for one in example.objects if generator.kinds.get(one) == generator.label]
            kind.sort(key=lambda one: one.box[0] + one.box[2], reverse=said[2] == "right")
            assert example.right == [kind[rank]], example.question.long
            sides[said[2]] += 1
    assert min(sides["left"], sides["right"]) > 5


def test_a_denied_colour_is_one_that_the_object_lacks():
    pattern = rf"\w+ \w+ (?:\w+ is )?not (?:in |wearing )?({'|'.join(COLOURS)})"
    denied = [
        (generator.colours[example.right[0]], said[1])
        for generator, example in written(False)
        if (said := re.fullmatch(pattern, example.question.long))
    ]
    assert denied and all(has != said for has, said in denied)


def test_the_surroundings_tell_who_acts():
    gaps, cue = [], CUES.index("surroundings")
    for generator, example in written(False):
        if generator.actor:
            generator.add_cues(example)
            rivals = [o for o in example.objects if o.label == "person" and o not in example.right]
            gaps += [example.right[0].cues[cue] - one.cues[cue] for one in rivals]
    assert len(gaps) > 50 and 0.5 < sum(gaps) / len(gaps) < 1.5


def test_scenes_side_by_side_keep_their_answer_and_do_not_overlap():
    own, others = row("dog", "dog"), row("dog", "cat")
    example = examples.Example(Question("a black dog", "a dog", [*own]), own[:1])
    examples.mosaic(example, others, Random(0))
    assert example.objects == own + others and example.right == own[:1]
    halves = [{edge > 0.5 for one in part for edge in one.box[::2]} for part in (own, others)]
    assert sorted(map(list, halves)) == [[False], [True]]


def test_flipping_swaps_sides_in_words_boxes_and_motion():
    objects = row("dog", "dog")
    example = examples.Example(
        Question("the left dog going right", "left dog", objects), objects[:1]
    )
    examples.add_motion(example, Random(0))
    assert objects[0].motion.direction > 0
    example.question.flip()
    assert example.question.long == "the right dog going left"
    assert objects[0].box[0] > 0.5 and objects[0].motion.direction < 0


@pytest.mark.parametrize("pair", ["person people", "woman women", "puppy puppies", "bus buses"])
def test_plurals(pair):
    assert plural(pair.split()[0]) == pair.split()[1]
