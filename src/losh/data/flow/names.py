"""The names that `flow.model` takes, and the method of each."""

from losh.core.params import FlowParams
from losh.data.flow.method import FlowMethod


def method_named(model: str) -> type[FlowMethod]:
    """Return the class of a `flow.model`, and import no other method's libraries."""
    match model:
        case "dis":
            from losh.data.flow.opencv import Dis

            return Dis
        case "farneback":
            from losh.data.flow.opencv import Farneback

            return Farneback
        case "raft" | "raft_small":
            from losh.data.flow.raft import FlowEstimator

            return FlowEstimator
        case _:
            from losh.data.flow.networks import PtlflowNetwork

            return PtlflowNetwork


def new_method(params: FlowParams) -> FlowMethod:
    """Build the method that `params` name, on this process's device if it uses torch.

    Raises:
        UserError: there is no such method, or it cannot be built with its weights.
    """
    method = method_named(params.model)
    if not method.uses_torch:
        return method(params)
    from losh.core.runtime.compute import Compute  # imports torch

    return method(params, Compute.choose().device)
