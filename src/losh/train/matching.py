"""The assignment of queries to instances, from their matching costs."""

import numpy as np
import torch
from scipy.optimize import linear_sum_assignment
from torch import Tensor

from losh.networks.losh.structures import Indices, copy_to


def assign(costs: list[Tensor]) -> list[Indices]:
    """Find the cheapest assignment of each cost matrix [N, n].

    Single instances are matched on the device. Several need scipy, for which the host waits once.
    Where a cost is NaN the loss is too, and the trainer decides what happens to the step.

    Returns:
        (query, instance) of each, both long [min(N, n)] on the costs' device, queries ascending.
    """
    counts = [min(cost.shape) for cost in costs]
    if all(cost.shape[1] <= 1 and len(cost) == len(costs[0]) for cost in costs):
        queries = torch.cat(costs, 1).argmin(0)
        instances = torch.zeros_like(queries)
    else:
        flat = torch.cat([cost.flatten() for cost in costs]).cpu()
        parts = flat.nan_to_num().split([cost.numel() for cost in costs])  # scipy refuses NaN
        pairs = [
            linear_sum_assignment(part.view(cost.shape).numpy())
            for part, cost in zip(parts, costs, strict=True)
        ]
        queries, instances = copy_to(torch.from_numpy(np.hstack(pairs)), costs[0].device)
    return list(zip(queries.split(counts), instances.split(counts), strict=True))
