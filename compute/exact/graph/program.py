"""Runs a graph for many rows, in groups. A row gets what it would get alone."""

from collections.abc import Callable, Hashable, Iterator, Sequence
from copy import copy
from dataclasses import dataclass
from typing import Final, NamedTuple

import numpy as np

from compute.exact.float32.modes import check_modes
from compute.exact.graph.form import COST_MAX, TEXT, Cost, Graph, Tensor
from compute.exact.graph.fusion.stretches import find_stretches
from compute.exact.graph.loading import load_graph
from compute.exact.graph.loops import Loops
from compute.exact.graph.meter import (
    CALL_WORK,
    NODE_WORK,
    VALUE_WORK,
    Apart,
    Meter,
    count_values,
)
from compute.exact.graph.steps import row_bytes
from compute.exact.quantize import Int64s
from p2p_aios.errors import Invalid

_GROUP_BYTES: Final = 1 << 24
"""The tensors of a group should stay in the processor's caches."""
_HEAVY_GROUP_BYTES: Final = 3 << 24
"""But each group reads all weights. So it may be as large as they are, up to this size."""
_GROUP_ROWS_MAX: Final = 4096
_REUSED_BYTES: Final = 31 << 20
"""Once glibc has freed such a block, it reuses the memory of smaller ones without page faults."""
_SORTINGS_MAX: Final = 3
"""A group is sorted by keys so often, which copies its tensors. Then its rows go on alone."""


class Outcome(NamedTuple):
    """What some rows have got, whose outputs have the same shapes."""

    rows: Int64s
    """Their places in the feeds, ascending."""
    outputs: tuple[Tensor, ...]
    """Each has a first axis for these rows. All NaNs have the same bits."""
    cost: Cost
    """Of each row."""
    fault: Invalid | None = None
    """`graph_failed` or `row_too_costly`, in place of outputs."""


@dataclass(slots=True)
class _Group:
    rows: Int64s
    values: dict[int, Tensor]
    meter: Meter
    step: int = 0
    sortings: int = 0

    def divide(self, keys: Sequence[Hashable]) -> Iterator["_Group"]:
        places: dict[Hashable, list[int]] = {}
        for place, key in enumerate(keys):
            places.setdefault(key if self.sortings < _SORTINGS_MAX else place, []).append(place)
        for own in places.values():
            meter, chosen = copy(self.meter), np.array(own)
            meter.rows = len(own)
            values = {value: x if len(x) == 1 else x[chosen] for value, x in self.values.items()}
            yield _Group(self.rows[chosen], values, meter, self.step, self.sortings + 1)


class Program:
    """A loaded graph."""

    def __init__(self, graph: Graph, loops: Loops) -> None:
        """loops: usually `known.checked_loops()`. Raises as `check_graph`."""
        check_modes()
        self._steps, self._constants, self.loading_cost = load_graph(graph, loops)
        self._outputs = graph.outputs
        self._stretches = {}
        if loops.IS_COMPILED:
            self._stretches = find_stretches(self._steps, self._constants, graph.outputs)
        self._group_rows = 1
        weights_bytes = self.loading_cost.memory_bytes
        self._group_bytes = max(_GROUP_BYTES, min(weights_bytes, _HEAVY_GROUP_BYTES))
        np.empty(_REUSED_BYTES, np.uint8)

    def run(self, feeds: Sequence[Tensor], ceiling: Cost = COST_MAX) -> Iterator[Outcome]:
        """Calculate rows. Each is in one outcome, and these come in any order.

        feeds: each input of the graph, with a further first axis for the rows.
        """
        check_modes()
        start, count = 0, len(feeds[0]) if feeds else 1
        while start < count:
            end = min(count, start + self._group_rows)
            values = {value: x[start:end] for value, x in enumerate(feeds)}
            meter = Meter(ceiling, end - start)
            meter.held_bytes = sum(map(row_bytes, feeds))
            meter.work = NODE_WORK + CALL_WORK * len(feeds) + 4 * meter.held_bytes
            for outcome in self._finish(_Group(np.arange(start, end), values, meter)):
                fitting = self._group_bytes // max(1, outcome.cost.memory_bytes)
                self._group_rows = max(1, min(fitting, _GROUP_ROWS_MAX))
                yield outcome
            start = end

    def _finish(self, group: _Group) -> Iterator[Outcome]:
        with np.errstate(all="ignore"):
            result = self._advance(group)
        if isinstance(result, Outcome):
            yield result
        else:
            for part in group.divide(result):
                yield from self._finish(part)

    def _advance(self, group: _Group) -> Outcome | Sequence[Hashable]:
        """Run a group to its end, or else give the keys by which it must be divided."""
        meter, values = group.meter, group.values
        watches: dict[int, Callable[[], None]] = {}
        while True:
            if finish := watches.pop(group.step, None):
                finish()
            if stretch := self._stretches.get(group.step):
                if stretch.take(values, meter, may_overwrite=not group.sortings):
                    group.step += stretch.length
                    continue
                watches[group.step + stretch.length] = stretch.watch(values, meter)
            before = meter.work, meter.held_bytes, meter.peak_bytes
            step = self._steps[group.step] if group.step < len(self._steps) else None
            try:
                if step is None:
                    outputs = tuple(self._give(group, value) for value in self._outputs)
                    return Outcome(group.rows, outputs, meter.cost)
                values.update(step.run(values, self._constants, meter))
            except (Apart, Invalid) as fault:
                meter.work, meter.held_bytes, meter.peak_bytes = before
                if isinstance(fault, Apart):
                    return fault.keys
                if meter.rows > 1:
                    return range(meter.rows)
                why = f"{step.node.operator}: {fault.message}" if step else fault.message
                return Outcome(group.rows, (), meter.cost, Invalid(fault.code, why))
            for value in step.last_uses:
                meter.held_bytes -= row_bytes(values.pop(value))
            group.step += 1

    def _give(self, group: _Group, value: int) -> Tensor:
        y = group.values[value] if value in group.values else self._constants[value]
        group.meter.hold(row_bytes(y))
        passes = 4 if y.dtype == TEXT else 2
        group.meter.spend(passes * (VALUE_WORK * count_values(y.shape[1:]) + CALL_WORK))
        output = np.empty((len(group.rows), *y.shape[1:]), y.dtype)
        output[...] = y
        if y.dtype.kind == "f":
            np.copyto(output, np.nan, where=np.isnan(output))
        return output
