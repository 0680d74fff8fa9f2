"""Several GPUs sum the CPU's numbers without waiting for a GPU. No GPU runs here."""

from unittest.mock import Mock

import torch

from losh.core.runtime import distributed
from losh.core.runtime.distributed import Processes


def test_numbers_of_the_cpu_stay_there_and_have_a_backend(monkeypatch):
    dist = Mock(is_initialized=lambda: False, all_reduce=lambda values: values.mul_(2))
    monkeypatch.setattr(distributed, "dist", dist)
    monkeypatch.setattr(distributed, "pick_device", lambda _: torch.device("cuda", 0))
    monkeypatch.setattr(torch.cuda, "set_device", Mock())
    monkeypatch.setenv("WORLD_SIZE", "2")
    processes = distributed.start()
    assert processes == Processes(0, 2, torch.device("cuda", 0))
    backends = torch.distributed.BackendConfig(dist.init_process_group.call_args.args[0])
    assert backends.get_device_backend_map() == {"cpu": "gloo", "cuda": "nccl"}
    counts = torch.tensor([1.0, 3.0])
    total = processes.sum(counts)
    assert total.is_cpu and total.tolist() == [2, 6] and counts.tolist() == [1, 3]
