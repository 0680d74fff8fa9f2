"""A tiny clone that trains and scores on a user's folder, which follows from its edits."""

import shutil

import numpy as np
import yaml
from edited_project import CLEAN_RUN, CRITERION, LOSS, RESULTS, EditedProject
from fixtures import fork_server
from fixtures.drawn_clip import draw_clip
from fixtures.frozen_encoders import save_frozen_encoders
from fixtures.own_folder_fixture import write_rows
from fixtures.study import write_folder
from fixtures.tiny_training import tiny_raw

OF_TESTS = ("test sentence", "test mask", "test footage", "test video", "test set")
"""They train nothing."""
OF_TRAINING = ("train sentence", "train mask", "valid sentence", "valid mask")
OF_EVALUATION = ("metric", "file that predicting reads", "code that predicts")
"""They train nothing either, and the first predicts nothing."""
EDITS = (*OF_TESTS, *OF_TRAINING, *OF_EVALUATION)
METRICS, PREDICT = "src/losh/evaluate/mask_metrics.py", "src/losh/inference/encoding.py"
INVERTING = """

def encode_mask(mask, usual=encode_mask):
    rows = np.arange(len(mask)) < {} + 3 * int(open("configs/rows.txt").read())
    return usual(mask ^ rows[:, None])


def encode_masks(masks):
    return [*map(encode_mask, masks)]
"""
SOURCE = "data/sources/first"
SCORES = ("metrics/eval", "metrics/main", "metrics/plots", "data/evaluate")


class EditedFolder(EditedProject):
    """A state maps each of `EDITS` to how often it was made.

    With `frozen`, the encoders' features are cached. With `sparse`, every other frame has a mask.
    """

    left_out = ("report",)
    compared = (*RESULTS, *SCORES)

    def __init__(self, folder, frozen, sparse):
        super().__init__(folder)
        encoders = save_frozen_encoders(folder) if frozen else {}
        values = tiny_raw({"first": {"kind": "folder"}}, **encoders | {"train__epochs": 2})
        values["train"] |= {"datasets": ["first"]}
        values["train"] |= {"steps_per_epoch": 1, "batch_size": 1, "warmup_steps": 0}
        values["flow"] |= {"model": "dis"}
        (self.root / "params.yaml").write_text(yaml.safe_dump(values))
        (self.root / CRITERION).write_text(self.shipped[CRITERION] + LOSS.format(""))
        self.shipped |= {name: (self.root / name).read_text() for name in (METRICS, PREDICT)}
        self.sparse = sparse

    def write(self, state):
        splits = {"train": "train", "valid": "valid", "test": "test", "unedited": "test"}
        splits |= {"added": "test"} if state["test video"] % 2 else {}
        clips, rows = {}, []
        for number, (video, split) in enumerate(splits.items()):
            footage = 9 * number + (state["test footage"] if video == "test" else 0)
            clip = draw_clip(footage, 4, absent={2: {3}})
            clips[video] = clip.frames, np.roll(clip.objects, state.get(f"{video} mask", 0), 1)
            said = f"the {'very ' * state.get(f'{video} sentence', 0)}red square on the left"
            rows.append(f"{video},{said},{split},1,set{state['test set']}")
            rows.append(f"{video},the green disc,{split},2,")
        shutil.rmtree(source := self.root / SOURCE, ignore_errors=True)
        write_folder(source, clips, [], lambda _, t: not self.sparse or t % 2)
        write_rows(source, "video,expression,split,object,set", *reversed(rows))
        (self.root / "configs").mkdir(exist_ok=True)
        (self.root / "configs/rows.txt").write_text(str(state["file that predicting reads"]))
        for name, lines in {
            METRICS: f"MASK_METRICS['own'] = lambda *_: {state['metric']}.0\n",
            PREDICT: INVERTING.format(state["code that predicts"]),
        }.items():
            (self.root / name).write_text(self.shipped[name] + lines)
        self.run("git", "add", "configs")  # an experiment refuses a file that it would lose

    def results(self, root=None):
        """Leave out the default's scores, which the clone has from git."""
        return {k: v for k, v in super().results(root).items() if "moving_shapes" not in k}

    def clean_results(self, state):
        """Return the `results` of the present files in a copy that has never run."""
        if (key := tuple(state.values())) not in self.clean_runs:
            copy = self.root.with_name("clean")
            for name in ("src", "stages", "configs", SOURCE):
                shutil.copytree(self.root / name, copy / name)
            for name in ("params.yaml", "dvc.yaml"):
                shutil.copy(self.root / name, copy)
            self.run(fork_server.python(), str(CLEAN_RUN), root=copy)
            self.clean_runs[key] = self.results(copy)
            shutil.rmtree(copy)
        return self.clean_runs[key]
