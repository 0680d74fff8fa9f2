"""Global batches do not depend on the number of processes, nor on a stop within an epoch."""

from collections import Counter

import pytest

from losh.data.clips.batches import GlobalBatches
from losh.errors import UserError


def steps(count: int, epoch: int = 0, first: int = 0, **options: object) -> list[list[int]]:
    """The items of each step of 8 clips."""
    batches = GlobalBatches(["a"] * count, 8, **{"seed": 0, **options})
    return [[request.index for request in step] for step in batches.epoch(epoch, first)]


@pytest.mark.parametrize("world", [2, 3])
def test_processes_share_the_same_global_batches(world: int):
    parts = [GlobalBatches(["a"] * 50, 8, 3, None, rank, world).epoch(2) for rank in range(world)]
    for whole, *shares in zip(GlobalBatches(["a"] * 50, 8, 3).epoch(2), *parts, strict=True):
        assert {request for share in shares for request in share} == set(whole)
        assert {len(share) for share in shares} <= {8 // world, 8 // world + 1}


def test_an_epoch_is_a_permutation_that_resumes_anywhere():
    epoch = steps(40)
    assert sorted(i for step in epoch for i in step) == list(range(40))
    assert steps(40, first=2) == epoch[2:]
    assert epoch not in (steps(40, epoch=1), steps(40, seed=1))


def test_an_incomplete_last_batch_is_kept_or_dropped():
    kept = steps(42, keep_last=True)
    assert steps(42) == kept[:5] and len(kept) == 6 and len(kept[5]) == 2
    # Every process needs a clip: the epoch's first items fill the last batch.
    parts = [steps(42, keep_last=True, rank=rank, world=4)[5] for rank in range(4)]
    assert [i for part in parts for i in part] == kept[5] + kept[0][:2]


def test_sampling_weights_choose_the_dataset_first():
    names = ["small"] * 20 + ["large"] * 180
    batches = GlobalBatches(names, 10, seed=0, weights={"small": 1.0, "large": 1.0})
    drawn = [r.index for epoch in range(20) for step in batches.epoch(epoch) for r in step]
    assert 0.45 < sum(index < 20 for index in drawn) / len(drawn) < 0.55
    once = Counter(index for index in drawn[:200] if index < 20)
    assert max(once.values()) - min(once[i] for i in range(20)) <= 1


def test_too_few_clips_for_the_processes_are_an_error():
    for count, size in ((40, 2), (2, 8)):
        with pytest.raises(UserError, match="batch_size"):
            GlobalBatches(["a"] * count, size, seed=0, world=4)
    assert GlobalBatches(["a"] * 3, 8, seed=0).steps == 1
