"""Which sentences a photo is asked in training, and what is then right."""

from collections import Counter
from random import Random

from fixtures.phrasings import row

from losh.video_tool.chooser.appearance import CUES
from losh.video_tool.chooser.inputs import Question
from losh.video_tool.chooser.photos import Photos
from losh.video_tool.chooser.scenes import Scene, Sentence


class Store:
    """Detects a scene's true objects; to SigLIP, all of them look much like cats."""

    def on_detections(self, scene, long, short, texts):
        objects = row(*(label for label, _ in scene.truth.values()))
        for one in objects:
            one.cues = tuple(float(name == "kind" and "cat" in long) for name in CUES * 2)
        return Question(long, short, objects, seen=True)


def about(label, text):
    truth = {str(i): (label, one.box) for i, one in enumerate(row(label, label))}
    return Sentence(Scene(text, False, truth, []), "coco", "train", text, "0", text, text, ())


def examples_of(sentence, others, absent):
    photos = Photos({"coco": Store()}, [sentence, *others], ["dog"])
    return [photos.example(sentence, Random(seed), absent) for seed in range(200)]


def test_absent_classes_are_mostly_those_that_tempt():
    others = [about(label, f"the {label}") for label in ("cat", "bus", "pizza")]
    made = examples_of(about("dog", "the dog"), others, absent=True)
    asked = Counter(one.question.long for one in made if not one.right)
    assert asked["the cat"] > 4 * (asked["the bus"] + asked["the pizza"]) > 0


def test_only_a_sentence_without_a_place_is_asked_beside_another_photo():
    for text, sizes in (("black dog", {2, 4}), ("dog on the left", {2}), ("second dog", {2})):
        made = examples_of(about("dog", text), [about("dog", "a puppy")], absent=False)
        assert {len(one.objects) for one in made} == sizes, text
