"""After any sequence of edits, `dvc repro` gives the bytes of a clean run, and repeats no flow."""

import os
import random
import re

import edited_folder
import pytest
from edited_project import EDITS, IDLE, OF_THE_FLOW, TERMS, EditedProject
from fixtures import fork_server

pytestmark = pytest.mark.slow

STOP, UNDO = "a changed loss, a stop and a resume", "an undo"
LEFT = "a stop, and a changed loss"
BRIEF = (
    "new key",
    "weights read by a C library",
    "helper module",
    "texts of another dataset",
    STOP,
)
SEEDS = range(5 if os.environ.get("LOSH_SWEEP") == "all" else 1)


def sequence(seed):
    """Return a first state and the edits. Seed 0 is brief; the others make each edit twice."""
    rng = random.Random(seed)
    if not seed:
        first = dict.fromkeys(EDITS, 1) | {"new key": 0}
        return first, [*rng.sample(BRIEF, len(BRIEF)), UNDO]
    edits = [*EDITS, STOP, LEFT, UNDO, UNDO] * 2
    return dict.fromkeys(EDITS, 0), rng.sample(edits, len(edits))


def after(state, edit):
    return state | {edit: state[edit] + 1}


@pytest.mark.parametrize("seed", SEEDS)
def test_a_run_after_each_edit_gives_the_bytes_of_a_clean_run(seed, tmp_path):
    (state, edits), rng = sequence(seed), random.Random(seed)
    project, states, models = EditedProject(tmp_path), [state], {}
    project.write(state)
    project.repro()
    assert len(kept := project.kept_items()) == 3
    frames = project.kept_items("extract_frames")
    for count, edit in enumerate(edits, 1):
        so_far = f"after {edits[:count]}"
        if edit == UNDO:
            state = rng.choice(states)
        elif edit in (STOP, LEFT):
            project.write(state := state | {"changed loss": 100 * count})  # never trained yet
            project.repro(stop=True)
            state = after(state, "changed loss") if edit == LEFT else state
        else:
            state = after(state, edit)
        states.append(state)
        project.write(state)
        said = project.repro()

        results = project.results()
        assert results == project.clean_results(state), so_far
        if any(state[one] != states[-2][one] for one in OF_THE_FLOW):
            kept = frames | project.kept_items("compute_flow")
        assert project.kept_items() == kept, so_far
        assert "`- metrics" not in said and "old data" not in said, so_far
        assert ("LOSH_RESUME" in said) == (edit == LEFT), so_far
        assert edit != STOP or "resuming at step 1 of 2" in said, so_far
        assert edit not in IDLE or "\nepoch " not in said, so_far
        if edit in TERMS:  # else this edit could show no fault
            assert results["data/model/model.safetensors"] != models.get(count - 1), so_far
        models[count] = results["data/model/model.safetensors"]
    assert project.repro().count("Running stage") == 1

    # By hand: a comment outdates no stage, but a parameter and a helper do.
    for name, line in {"data/frames.py": "# A remark.", "short_text/parse.py": "X = 1"}.items():
        with (project.root / "src/losh" / name).open("a") as file:
            print(line, file=file)
    project.write(after(state, "texts of another dataset"))
    said = project.run(fork_server.python(), "stages/train.py")
    named = set(re.search(r"out of date: (.*?)\. ", said)[1].split(", "))
    assert named == {"download@second", "parse_text@first", "parse_text@second", "train_data"}


STOPPED = "a training mask, a stop, and all edits of the tests"


@pytest.mark.parametrize("seed", SEEDS)
def test_an_edited_folder_gives_the_model_and_scores_of_a_clean_run(seed, tmp_path):
    rng, every = random.Random(seed), [*edited_folder.EDITS, "test video", STOPPED, UNDO]
    brief = ["test sentence", STOPPED, *edited_folder.OF_EVALUATION[:2]]
    edits = rng.sample(every, len(every)) if seed else brief
    project = edited_folder.EditedFolder(tmp_path, frozen=seed in (0, 1, 2), sparse=seed % 2)
    project.write(state := dict.fromkeys(edited_folder.EDITS, 0))
    project.repro(command=["repro"])
    states, before = [state], project.results()
    for count, edit in enumerate(edits, 1):
        so_far, command = f"after {edits[:count]}", ["exp", "run"] if count % 2 else ["repro"]
        if edit == UNDO:
            state = rng.choice(states)
        elif edit == STOPPED:
            project.write(state := state | {"train mask": 5})  # never trained yet
            project.repro(stop=True)
            state = state | {one: state[one] + 1 for one in edited_folder.OF_TESTS}
        else:
            state = after(state, edit)
        states.append(state)
        project.write(state)
        said = project.repro(command=command)

        results = project.results()
        assert results == project.clean_results(state), so_far
        assert edit == UNDO or results != before, so_far  # else this edit could show no fault
        assert edit != STOPPED or "resuming at step 1 of 2" in said, so_far
        assert edit not in edited_folder.OF_TESTS or "stages/train.py" not in said, so_far
        assert edit not in edited_folder.OF_EVALUATION or "stages/train.py" not in said, so_far
        assert edit != "metric" or "predict first" not in said, so_far
        assert edit not in edited_folder.OF_TRAINING or "\nepoch " in said, so_far
        before = results
