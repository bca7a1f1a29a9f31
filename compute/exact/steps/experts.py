"""The tasks of a mixture of experts, which `DecoderOperations.mix_experts` defines.

Each row chooses its experts, and gets a *slot* for each of them: a row in a second matrix of
states. The slots are sorted by expert, and cut into *groups*. A group is a small step of its own,
on which its expert's program runs. So an expert's weights are read once for all of its rows, and
there is room for every row, whatever the others choose.

The *choices* of a row are the numbers of its experts, their shares, and their slots, all as floats.
"""

from typing import Any, Final, NamedTuple

import numba
import numpy as np
import numpy.typing as npt

from compute.exact.float32.compiled.decorators import Row, subroutine
from compute.exact.float32.compiled.rows import softmax_row
from compute.exact.float32.compiled.vectors import filled, load, store, store_one, sum_lanes
from compute.exact.float32.formulas import fma
from compute.exact.float32.kernels import CACHE_LINE_BYTES, CHAINS, aligned
from compute.exact.quantized.activations import INPUT_BYTES_MAX
from compute.exact.quantized.tiles import TILE_ROWS
from compute.exact.steps.table import (
    OPERATION,
    STEP,
    Operation,
    Step,
    Task,
    call_task,
    operands,
    view_floats,
    view_integers,
    viewer,
)

_view_steps: Final = viewer(numba.from_dtype(STEP), is_written=True)
_view_operations: Final = viewer(numba.from_dtype(OPERATION))


class ExpertRoom(NamedTuple):
    """The largest sizes among the mixtures of a program."""

    experts: int
    used: int
    """By one row."""
    width: int
    """Of an expert's states."""
    widest: int
    """Of the inputs of its operations."""

    def allocate(self, steps: npt.NDArray[Any], slot_width: int) -> dict[str, npt.NDArray[Any]]:
        """Enter the sizes in these `STEP` records, and make the arrays for their addresses."""
        slots = int(steps["rows"][0]) * self.used
        groups = min(slots, self.experts + slots // TILE_ROWS)
        rounded_bytes = -(-self.widest * INPUT_BYTES_MAX // CACHE_LINE_BYTES) * CACHE_LINE_BYTES
        steps["group_count"], steps["slot_width"] = groups, slot_width
        steps["slot_rounded_bytes"] = rounded_bytes
        return {
            "groups": np.zeros(groups, STEP),
            "slots": aligned((slots, slot_width)),
            "slot_rounded": aligned((slots, rounded_bytes), np.uint8),
            "tallies": np.empty(self.experts, np.int64),
        }


@Task
def choose(op: Operation, step: Step, band: int, _part: int) -> None:
    """Write each row's experts and their shares. x has the logits."""
    choices, logits, _ = operands(op, step, band)
    used, scales = op.y_width // 3, view_floats(op.weights, (op.x_width,))
    for row in range(len(choices)):
        numbers, shares = choices[row, :used], choices[row, used : 2 * used]
        _find_largest(numbers, shares, logits[row])
        softmax_row(shares, shares, used, 1.0)
        overflow = filled(0.0)
        for i in range(0, op.x_width, CHAINS):
            overflow += load(logits[row], i) - load(logits[row], i)
        for rank in range(used):
            share = shares[rank] * scales[int(numbers[rank])]
            store_one(shares, rank, share + sum_lanes(overflow))


@Task
def group(op: Operation, step: Step, band: int, _part: int) -> None:
    """Give each choice its slot, and cut the slots into groups. Its band has all rows."""
    choices, _, _ = operands(op, step, band)
    used, tallies = op.y_width // 3, view_integers(step.tallies, (op.x_width,))
    for expert in range(op.x_width):
        tallies[expert] = 0
    for row in range(len(choices)):
        for rank in range(used):
            tallies[int(choices[row, rank])] += 1
    groups = _view_steps(step.groups, (step.group_count,))
    number = start = 0
    for expert in range(op.x_width):
        end = start + tallies[expert]
        for slot in range(start, end, TILE_ROWS):
            own = groups[number]
            own.expert, own.rows, own.width = expert, min(TILE_ROWS, end - slot), step.slot_width
            own.states = step.slots + 4 * slot * step.slot_width
            own.rounded = step.slot_rounded + slot * step.slot_rounded_bytes
            number += 1
        tallies[expert], start = start, end
    for unused in range(number, len(groups)):
        groups[unused].rows = 0
    for row in range(len(choices)):
        for rank in range(used):
            expert = int(choices[row, rank])
            store_one(choices[row], 2 * used + rank, float(tallies[expert]))
            tallies[expert] += 1


@Task
def deal(op: Operation, step: Step, band: int, _part: int) -> None:
    """Copy each row of x into its slots, from the column `held` on."""
    choices, x, _ = operands(op, step, band)
    used = op.y_width // 3
    slots = view_floats(step.slots, (step.rows * used, step.slot_width))
    for row in range(len(x)):
        for rank in range(used):
            slot = slots[int(choices[row, 2 * used + rank]), op.held : op.held + op.x_width]
            for i in range(0, op.x_width, CHAINS):
                store(slot, i, load(x[row], i))


@Task
def delegate(op: Operation, step: Step, band: int, part: int) -> None:
    """Run a part of one operation of a group's expert."""
    # Neighbouring tasks should read neighbouring weights, so here the parts count fastest.
    task = part * step.group_count + band
    own = _view_steps(step.groups, (step.group_count,))[task // op.parts]
    if own.rows:
        inner = _view_operations(op.weights, (own.expert + 1,))[own.expert]
        for inner_band in range(-(-own.rows // inner.band_rows)):
            call_task(inner.task, inner, own, inner_band, task % op.parts)


@Task
def combine(op: Operation, step: Step, band: int, _part: int) -> None:
    """Add the results of each row's slots by their shares. They begin in the column `held`."""
    y, choices, _ = operands(op, step, band)
    used = op.x_width // 3
    slots = view_floats(step.slots, (step.rows * used, step.slot_width))
    for row in range(len(y)):
        for rank in range(used):
            slot = slots[int(choices[row, 2 * used + rank]), op.held : op.held + op.y_width]
            share = choices[row, used + rank]
            for i in range(0, op.y_width, CHAINS):
                total = load(y[row], i) if rank else filled(0.0)
                store(y[row], i, fma(load(slot, i), share, total))


@subroutine
def _find_largest(numbers: Row, largest: Row, logits: Row) -> None:
    """List the largest logits from the top down. Of equal ones, the earlier stays in front."""
    for expert in range(len(logits)):
        logit, rank = logits[expert], min(expert, len(largest))
        while rank > 0 and logit > largest[rank - 1]:
            if rank < len(largest):
                store_one(largest, rank, largest[rank - 1])
                store_one(numbers, rank, numbers[rank - 1])
            rank -= 1
        if rank < len(largest):
            store_one(largest, rank, logit)
            store_one(numbers, rank, float(expert))
