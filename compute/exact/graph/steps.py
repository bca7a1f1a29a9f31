"""Runs one node, and checks and charges what all operators have in common."""

from collections.abc import Mapping
from typing import Any, Final

from compute.exact.graph.calls import Call
from compute.exact.graph.form import RANK_MAX, TEXT, Node, Tensor
from compute.exact.graph.loops import Loops
from compute.exact.graph.meter import CALL_WORK, NODE_WORK, Meter, check, count_values, failed
from compute.exact.graph.registry import OPERATORS
from p2p_aios.errors import invariant

MISFITS: Final = (ValueError, IndexError, OverflowError, ZeroDivisionError)
"""How numpy and Python refuse shapes and indices that do not fit."""
_OUTPUT_WORK: Final = 16
"""For each value of an output, which may need fresh pages of memory, or a copy."""
_TEXT_OUTPUT_WORK: Final = 256
"""A copy of texts counts the references of each, wherever in memory it lies."""


class Step:
    """A node that is ready to run."""

    def __init__(self, node: Node, first_output: int, loops: Loops, loading: Meter) -> None:
        """Raises Invalid if its attributes contradict each other."""
        operator = OPERATORS[node.operator, node.version]
        self.node, self._loops = node, loops
        self.inputs = {value for value in node.inputs if value is not None}
        self.outputs = range(first_output, first_output + node.outputs)
        self.weights = [
            value
            for place, value in enumerate(node.inputs)
            if place in operator.weights and value is not None
        ]
        self.kept: list[Any] | None = None
        self.last_uses: list[int] = []
        """The values that no later step needs."""
        self._typed = list(zip(node.inputs, operator.input_types(node), strict=True))
        self._work = NODE_WORK + CALL_WORK * (len(node.inputs) + node.outputs)
        try:
            self._code = operator.bind(node, Call(loading, loops, node.outputs))
        except MISFITS as misfit:
            raise failed("its attributes do not fit each other") from misfit

    def run(
        self, values: Mapping[int, Tensor], constants: Mapping[int, Tensor], meter: Meter
    ) -> dict[int, Tensor]:
        """Calculate its outputs, whose memory the meter then holds. Raises Invalid, Apart."""
        meter.spend(self._work)
        inputs: list[Tensor | None] = []
        for value, types in self._typed:
            x = None if value is None else values[value] if value in values else constants[value]
            if x is not None and x.dtype not in types:
                raise failed(f"it does not run on {x.dtype}")
            inputs.append(x)
        held_bytes, call = meter.held_bytes, Call(meter, self._loops, len(self.outputs), self.kept)
        try:
            result = self._code(call, *inputs)
        except MISFITS as misfit:
            raise failed("its inputs do not fit") from misfit
        meter.held_bytes = held_bytes + call.lasting_bytes
        results = result if isinstance(result, tuple) else (result,)
        check(len(results) >= len(self.outputs), "it has too many outputs")
        outputs = {}
        for value, y in zip(self.outputs, results, strict=False):
            invariant(len(y) in (1, meter.rows), "an operator keeps the hidden axis")
            check(y.ndim <= RANK_MAX + 1, "a tensor has too many axes")
            count = count_values(y.shape[1:])
            meter.hold(count * y.itemsize)
            meter.spend(count * (_TEXT_OUTPUT_WORK if y.dtype == TEXT else _OUTPUT_WORK))
            # A small view would keep a large array alive, which the meter has let go.
            is_small_view = getattr(y.base, "nbytes", 0) > 2 * y.nbytes
            outputs[value] = y.copy("K") if is_small_view else y
        return outputs


def row_bytes(x: Tensor) -> int:
    return count_values(x.shape[1:]) * x.itemsize
