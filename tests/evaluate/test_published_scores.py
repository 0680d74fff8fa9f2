"""OSVOS's masks get the J and F that DAVIS publishes: a check of the scorer, of no model."""

import pandas as pd
import pytest
from fixtures.tiny_training import SHARED, store_dataset, tiny_params

from losh.core.params import PublishedParams
from losh.evaluate.evaluation import evaluate
from losh.train.training import train

DAVIS, PUBLISHED = SHARED / "refer_davis17_mini", SHARED / "published_masks"
SETS = [f"anno_{number}" for number in range(4)]


def link_inner_frames(folder, out):
    """DAVIS's semi-supervised task, which OSVOS solves, leaves out the first and the last frame."""
    out.mkdir(parents=True)
    for t, file in enumerate(sorted(folder.iterdir())[1:-1]):
        (out / f"{t:05d}{file.suffix}").symlink_to(file)


@pytest.mark.integration
@pytest.mark.skipif(not PUBLISHED.exists(), reason=f"OSVOS's masks are not at {PUBLISHED}")
def test_osvos_gets_its_published_scores_to_four_decimals(tmp_path):
    published = pd.read_csv(PUBLISHED / "osvos.csv").rename(columns={"object": "instance"})
    source, masks, data = (tmp_path / name for name in ("source", "osvos", "data"))
    for video in published["video"].unique():
        for kind in ("JPEGImages", "Annotations_unsupervised"):
            folder = f"DAVIS/{kind}/480p/{video}"
            link_inner_frames(DAVIS / folder, source / folder)
        for name in SETS:
            link_inner_frames(PUBLISHED / "osvos" / video, masks / name / video)
    for name in ("davis_text_annotations", "DAVIS/ImageSets"):
        (source / name).symlink_to(DAVIS / name)

    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("LOSH_DAVIS", str(source))
        store_dataset(tmp_path, data, "davis", PublishedParams(kind="refer_davis17"))
    params = tiny_params(train__start_from=str(masks), train__epochs=0, evaluate__pictures=0)
    train(params, data / "model", tmp_path / "metrics", data)
    scores = evaluate(
        "davis", params.evaluate, data, tmp_path / "metrics", scratch=tmp_path / "scratch"
    )

    rows = pd.read_csv(data / "evaluate/davis/expressions.csv")
    both = rows.merge(published, on=["video", "instance"], suffixes=("", "_published"))
    assert len(both) == len(SETS) * len(published) == 32
    for key in ("j", "f"):
        assert (both[key] - both[f"{key}_published"]).abs().max() <= 5.05e-5  # the table has six
        mean = scores["davis_unsupervised"]["mean"][key]
        assert mean == pytest.approx(published[key].mean(), abs=1e-4)
