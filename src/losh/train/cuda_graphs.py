"""Replay the network's forward and backward pass as two CUDA graphs, one pair for each shape.

The host then launches two graphs in place of thousands of kernels. The criterion stays outside,
since its targets are ragged, and runs while the GPU works. All pairs share their memory: a backward
pass always follows its own forward pass.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import accumulate
from typing import Any

import torch
import torch.nn.functional as F
from torch import Tensor
from torch.func import functional_call

from losh.errors import UserError, first_line, is_out_of_memory
from losh.networks.losh.losh import LoSh, Text
from losh.networks.losh.own_encoders import OwnTextEncoder
from losh.networks.losh.structures import Clips, LoShOutput, TextFeats, TextIds

MOST_SHAPES = 256
"""Further ones run without a graph. ReferFormer's random sizes give about 150."""
WORDS = 32
"""Shorter sentences are padded to this many tokens, so that their length makes no new shape."""
_ALIGNMENT = 256


@dataclass(frozen=True)
class _Graphs:
    """One shape's graphs, and the tensors at whose addresses they read and write."""

    forward: torch.cuda.CUDAGraph
    backward: torch.cuda.CUDAGraph
    inputs: list[Tensor]
    output: LoShOutput
    of_outputs: dict[int, Tensor]
    """The gradient of each output that has one, by its place in `output.tensors()`."""
    weights: list[Tensor]
    """Those that the outputs depend on."""
    of_weights: Tensor
    """Their gradients, end to end."""


class _Replay(torch.autograd.Function):
    @staticmethod
    def forward(ctx: Any, graphs: _Graphs, *_weights: Tensor) -> tuple[Tensor, ...]:
        graphs.forward.replay()
        ctx.graphs, outputs = graphs, [x.detach() for x in graphs.output.tensors()]
        ctx.mark_non_differentiable(
            *(x for i, x in enumerate(outputs) if i not in graphs.of_outputs)
        )
        ctx.set_materialize_grads(False)
        return tuple(outputs)

    @staticmethod
    def backward(ctx: Any, *grads: Tensor | None) -> tuple[Tensor | None, ...]:
        graphs: _Graphs = ctx.graphs
        for i, kept in graphs.of_outputs.items():
            kept.zero_() if (grad := grads[i]) is None else kept.copy_(grad)
        graphs.backward.replay()
        # A copy, or the next micro-batch would overwrite what has been summed.
        parts = graphs.of_weights.clone().split([x.numel() for x in graphs.weights])
        return None, *(x.view_as(like) for x, like in zip(parts, graphs.weights, strict=True))


class GraphedNetwork:
    """Called like LoSh in training. The network's Python code runs only when a shape is new."""

    def __init__(self, model: LoSh) -> None:
        self.model, self.pool = model, torch.cuda.graph_pool_handle()
        self._graphs: dict[tuple[Any, ...], _Graphs] = {}
        self._memory: dict[str, Tensor] = {}

    def __call__(self, clips: Clips, long: Text, short: Text | None) -> LoShOutput:
        """See `LoSh.forward`. The output is valid until the next call.

        Raises:
            UserError: the network waits for the GPU, or uploads to it.
        """
        parts = [clips, *(self._padded(text) for text in (long, short) if text)]
        inputs = [x for part in parts for x in part.tensors()]
        key = tuple((x.shape, x.dtype) for x in inputs)
        if key not in self._graphs and len(self._graphs) < MOST_SHAPES:
            self._graphs[key] = self._capture(parts, inputs)
        if (graphs := self._graphs.get(key)) is None:
            return self.model(clips, long, short)
        for kept, x in zip(graphs.inputs, inputs, strict=True):
            kept.copy_(x)
        return graphs.output.with_tensors(_Replay.apply(graphs, *graphs.weights))

    def _padded(self, text: Text) -> Text:
        if isinstance(self.model.text_encoder, OwnTextEncoder):  # its network may read the padding
            return text
        if isinstance(text, TextIds):
            return text.each(lambda x: F.pad(x, (0, max(0, WORDS - x.shape[1]))))
        more = 0, max(0, WORDS - text.pad.shape[1])
        words, pad = F.pad(text.words, (0, 0, *more)), F.pad(text.pad, more, value=True)
        return TextFeats(words, pad, text.sentence)

    def _capture(self, parts: list[Any], given: list[Tensor]) -> _Graphs:
        inputs = [x.copy_(y) for x, y in zip(self._like("inputs", given), given, strict=True)]
        places = iter(inputs)
        arguments = tuple(part.with_tensors(places) for part in parts)
        trained = {name: x for name, x in self.model.named_parameters() if x.requires_grad}
        # Stand-ins on the same memory: a weight's own gradient node belongs to another stream.
        leaves = {name: x.detach().requires_grad_() for name, x in trained.items()}

        def run() -> LoShOutput:
            dtype, is_mixed = torch.get_autocast_dtype("cuda"), torch.is_autocast_enabled("cuda")
            with torch.autocast("cuda", dtype, is_mixed, cache_enabled=False):
                return functional_call(self.model, leaves, arguments)

        output = self._warmed_up(run)
        outputs, of_outputs = (self._like(x, output.tensors()) for x in ("outputs", "gradients"))
        output = output.with_tensors(outputs)
        (flat,) = self._like(
            "weights", [torch.empty(sum(map(Tensor.numel, trained.values())), device="meta")]
        )
        forward, backward = torch.cuda.CUDAGraph(), torch.cuda.CUDAGraph()
        try:
            with self._capturing(forward):
                found = run().tensors()
                for kept, x in zip(outputs, found, strict=True):
                    kept.copy_(x.detach())
            wanted = {i: of_outputs[i] for i, x in enumerate(found) if x.requires_grad}
            with self._capturing(backward), torch.autocast("cuda", enabled=False):
                ends = [found[i] for i in wanted]
                grads = torch.autograd.grad(
                    ends, [*leaves.values()], [*wanted.values()], allow_unused=True
                )
                reached = [
                    (x, g) for x, g in zip(trained.values(), grads, strict=True) if g is not None
                ]
                flat = flat[: sum(g.numel() for _, g in reached)]
                torch.cat([g.flatten() for _, g in reached], out=flat)
        except RuntimeError as error:
            if is_out_of_memory(error):
                raise
            raise UserError(
                f"train.cuda_graphs: this network cannot be captured ({first_line(error)})",
                "Set it to false",
            ) from error
        return _Graphs(forward, backward, inputs, output, wanted, [x for x, _ in reached], flat)

    def _capturing(self, graph: torch.cuda.CUDAGraph) -> torch.cuda.graph:
        # Other threads may go on: the loader's pins memory, and NCCL's asks for events.
        return torch.cuda.graph(graph, self.pool, capture_error_mode="thread_local")

    def _warmed_up(self, run: Callable[[], LoShOutput]) -> LoShOutput:
        """Make a shape's constants and plans by a pass that keeps and changes nothing."""
        buffers = [(x, x.clone()) for x in self.model.buffers()]
        with (
            torch.random.fork_rng([torch.cuda.current_device()]),
            torch.autograd.graph.saved_tensors_hooks(lambda _: None, lambda _: torch.empty(0)),
        ):
            output = run()
        for buffer, before in buffers:
            buffer.copy_(before)
        return output.each(lambda x: torch.empty_like(x, device="meta"))

    def _like(self, role: str, tensors: Sequence[Tensor]) -> list[Tensor]:
        """Return tensors of these shapes and types, in memory that all graphs use for this role."""
        starts = [0, *accumulate(x.nbytes + -x.nbytes % _ALIGNMENT for x in tensors)]
        if role not in self._memory or len(self._memory[role]) < starts[-1]:
            # With room to grow, since earlier graphs keep theirs.
            size = starts[-1] * 2 if role in self._memory else starts[-1]
            self._memory[role] = torch.empty(size, dtype=torch.uint8, device="cuda")
        # Not views: a change of one would count as a change of all.
        memory = self._memory[role].untyped_storage()
        return [
            torch.empty(0, dtype=x.dtype, device="cuda").set_(
                memory, start // x.itemsize, x.shape, torch.empty(x.shape, device="meta").stride()
            )
            for x, start in zip(tensors, starts, strict=False)
        ]
