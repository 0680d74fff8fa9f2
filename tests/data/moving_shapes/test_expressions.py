"""Each expression names exactly one object, and long and short text really differ."""

from collections import Counter

import pytest
from data.moving_shapes.reading import looks_like, meant, read

from losh.data.moving_shapes.language import describe_scene
from losh.data.moving_shapes.scene import MOTIONS, Mix

SCENES = 160


@pytest.fixture(scope="module")
def described():
    """(scene, expression) of many clips."""
    scenes = [describe_scene(seed, 16, 96, 128) for seed in range(SCENES)]
    return [(scene, expression) for scene, expressions in scenes for expression in expressions]


def test_every_expression_names_its_object_alone(described):
    for scene, d in described:
        assert meant(scene, read(d.text)) == [d.instance], f"seed {scene.seed}: {d.text}"


def test_kinds_are_what_they_claim(described):
    for scene, d in described:
        facts = read(d.text)
        alike = [s.instance for s in scene.shapes if looks_like(s, facts.looks)]
        if d.kind == "ambiguous":
            assert len(alike) > 1
            continue
        assert alike == [d.instance], d.text
        shared = [s for s in scene.shapes if s.motion.kind == facts.motion]
        misleads = facts.relation or any(s.instance != d.instance for s in shared)
        assert bool(misleads) == (d.kind == "misleading"), d.text


def test_every_kind_and_every_way_to_say_it_is_common(described):
    kinds = Counter(d.kind for _, d in described)
    assert min(kinds.values()) > 0.2 * len(described) and len(kinds) == 3
    facts = [read(d.text) for _, d in described]
    assert {f.motion for f in facts} >= {*MOTIONS, "moving"}
    assert {f.place for f in facts} >= {"left", "right", "top", "bottom"}
    relations = {"left of", "right of", "above", "below", "next to", "past", "behind"}
    assert {f.relation for f in facts} >= relations | {"in front of"}
    assert any(f.anchor_motion for f in facts)


def test_shares_are_those_that_are_asked_for():
    for mix in (Mix(0.5, 0.2), Mix(0.0, 0.05, distinct_motions=True)):
        scenes = [describe_scene(seed, 16, 96, 128, mix) for seed in range(SCENES)]
        kinds = Counter(d.kind for _, expressions in scenes for d in expressions)
        assert kinds["ambiguous"] / kinds.total() == pytest.approx(mix.ambiguous, abs=0.04)
        assert kinds["misleading"] / kinds.total() == pytest.approx(mix.misleading, abs=0.04)


def test_where_each_object_has_its_own_action_the_action_finds_it():
    for seed in range(40):
        scene, expressions = describe_scene(seed, 16, 96, 128, Mix(0.3, 0.0, distinct_motions=True))
        actions = [shape.motion.kind for shape in scene.shapes]
        assert len(set(actions)) == len(actions)
        for d in expressions:
            motion = read(d.text).motion
            if motion not in (None, "moving"):  # a relation may name the other object's instead
                assert [s.instance for s in scene.shapes if s.motion.kind == motion] == [d.instance]
        assert sum(read(d.text).motion is not None for d in expressions) >= len(expressions) - 1


def test_the_short_text_is_the_subject(described):
    for scene, d in described:
        short = read(d.short_text)
        assert d.text.startswith(d.short_text)
        assert (short.motion, short.place, short.relation) == (None, None, None)
        assert short.looks == read(d.text).looks
        placed = read(d.short_text_with_position)
        assert placed.place == read(d.text).place
        assert {*d.alike, d.instance} <= set(meant(scene, placed))
        assert len(d.alike) > 0 or d.kind != "ambiguous" or placed.place
    assert sum(d.text != d.short_text for _, d in described) > 0.6 * len(described)
