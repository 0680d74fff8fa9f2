"""Reuse never drops a file that an edited stage writes for each video."""

import shutil
from functools import partial

import pytest
from fixtures.frozen_encoders import save_frozen_encoders
from fixtures.tiny_training import TINY_FRAMES, tiny_params

from losh.core.reuse.store import prune_items
from losh.data import frames
from losh.data.flow import compute as flow
from losh.train.features import compute as features


@pytest.mark.parametrize("is_stopped", [False, True])
@pytest.mark.parametrize("stage", ["frames", "flow", "features"])
def test_a_later_run_has_all_of_them(stage, is_stopped, copied_data, tmp_path, monkeypatch):
    out, scratch, calls = copied_data / stage / "tiny", tmp_path / "scratch", []
    if stage == "frames":
        place, suffix = (frames, "pack_video"), "zip"
        run = partial(frames.extract_frames, copied_data / "raw/tiny", out, TINY_FRAMES, scratch)
    elif stage == "flow":
        place, suffix, params = (flow, "write_fields"), "h5", tiny_params(flow__model="dis").flow
        run = partial(flow.compute_flow, copied_data / "frames/tiny", out, params, scratch)
    else:
        place, suffix, params = (features, "_batches"), "pt", save_frozen_encoders(tmp_path)
        run = partial(
            features.compute_features, "tiny", tiny_params(**params), copied_data, scratch
        )
    usual = getattr(*place)

    def edited(*arguments):
        calls.append(arguments)
        if is_stopped and len(calls) == 3:
            raise KeyboardInterrupt
        out.mkdir(parents=True, exist_ok=True)
        (out / f"mine{len(calls)}.{suffix}").touch()
        return usual(*arguments)

    monkeypatch.setattr(*place, edited)
    for is_first in (True, False, False):
        shutil.rmtree(out, ignore_errors=True)  # as DVC does
        if is_first and is_stopped:
            with pytest.raises(KeyboardInterrupt):
                run()
        else:
            assert len(run()["videos"]) == len([*out.glob("mine*")]) > 3
        if not is_first:
            next(scratch.rglob("*.added.json")).write_bytes(b"")  # as after a power cut


def test_a_file_beside_a_kept_item_stays(tmp_path):
    for name in ("a.new.h5", "a.new_occlusion.npy", "a.old.h5", "a.old_occlusion.npy"):
        (tmp_path / name).touch()
    prune_items(tmp_path, [tmp_path / "a.new.h5"])
    assert {path.name for path in tmp_path.iterdir()} == {"a.new.h5", "a.new_occlusion.npy"}
