"""The records from which the tasks of a step read their work, and the compiling of a task.

All values of a step lie in one matrix, the *states*, with a row for each token. An operation reads
some of its columns, and writes others. It has a task for each *band* of rows and each *part*, such
as some columns or a head. No two of its tasks write the same value.
"""

from collections.abc import Callable
from functools import cache, cached_property
from pathlib import Path
from typing import Any, Final, TypeAlias, cast

import numba
import numpy as np
from llvmlite import ir
from numba import types
from numba.core import cgutils
from numba.extending import intrinsic
from numba.np.arrayobj import populate_array

from compute.exact import quantized
from compute.exact.compiling import compiled
from compute.exact.float32 import cached
from compute.exact.float32.compiled.decorators import Matrix, hash_sources, subroutine, written
from compute.exact.float32.compiled.instructions import INT64, Code, Value

SPAN_BANDS: Final = 0
"""In place of a number of rows: each span is a band."""
GROUP_BANDS: Final = -1
"""Each group of rows that go to one expert is a band."""
OPERATION: Final = np.dtype(
    [
        ("task", "i8"),  # The address of its code.
        ("band_rows", "i8"),  # Or SPAN_BANDS, or GROUP_BANDS.
        ("parts", "i8"),
        ("y", "i8"),  # The first column of the result.
        ("y_width", "i8"),
        ("x", "i8"),
        ("x_width", "i8"),
        ("other", "i8"),  # The first column of a second input.
        ("weights", "i8"),  # These three are addresses.
        ("factors", "i8"),
        ("bias", "i8"),
        ("ahead_bytes", "i8"),  # As in a `Layout`.
        ("head_width", "i8"),
        ("turn_width", "i8"),  # The first values of a head, which are rotated.
        ("held", "i8"),  # Where its layer begins: in a cache for one token, or in the states.
        ("window", "i8"),  # As in `Attention`, or the tokens of a convolution.
        ("sees_all", "i8"),  # Whether attention is that of an encoder.
        ("epsilon", "f8"),
        ("scale", "f8"),
        ("limit", "f8"),  # Of a `soft_cap`.
    ]
)
SPAN: Final = np.dtype(
    [
        ("row", "i8"),
        ("rows", "i8"),
        ("place", "i8"),  # Of its first token in the sequence.
        ("end", "i8"),  # The place after the sequence's last token.
        ("cache", "i8"),  # The address of `CachedHeads.array`.
        ("room", "i8"),
        ("run_rows", "i8"),  # All rows of the sequence in this step, if it is the first span.
        ("states", "i8"),  # The address of `CachedPiece.states`.
        ("checkpoint", "i8"),  # The address of a `Checkpoint`'s states, and its place.
        ("checkpoint_place", "i8"),
    ]
)
"""Rows that follow each other in one sequence."""
STEP: Final = np.dtype(
    [
        ("states", "i8"),
        ("rows", "i8"),
        ("width", "i8"),
        ("spans", "i8"),
        ("span_count", "i8"),
        ("rounded", "i8"),  # Room for the rounded inputs of a quantized product.
        ("zeros", "i8"),
        ("score_width", "i8"),  # Of `zeros`, and of a row of `scores`.
        ("scores", "i8"),  # Each thread has its own of these two.
        ("panels", "i8"),
        ("groups", "i8"),  # The address of a STEP for each group. `experts` explains these.
        ("group_count", "i8"),
        ("slots", "i8"),
        ("slot_width", "i8"),
        ("slot_rounded", "i8"),
        ("slot_rounded_bytes", "i8"),  # Of one slot.
        ("tallies", "i8"),  # Room for a number for each expert.
        ("expert", "i8"),  # Of a group.
    ]
)
"""The addresses and sizes of what one run of a program works on."""

Operation: TypeAlias = Any
Span: TypeAlias = Any
Step: TypeAlias = Any
TaskFunction: TypeAlias = Callable[[Operation, Step, int, int], None]
"""It gets the numbers of its band and of its part."""


class Task:
    """Compiles a `TaskFunction` on its first use, so a model pays only for its own types."""

    def __init__(self, function: TaskFunction, variant: str = "") -> None:
        """variant: tells the closures of one function apart."""
        function.__qualname__ += variant
        self._dispatcher = cast(Any, compiled(function, hash_step_sources(), _nrt=False))

    @cached_property
    def address(self) -> int:
        """Of its code. Numba compiles it only once, also if several threads ask."""
        signature = numba.from_dtype(OPERATION), numba.from_dtype(STEP), types.int64, types.int64
        self._dispatcher.compile(signature)
        return int(types.CompileResultWAP(self._dispatcher.overloads[signature]).address)


@cache
def hash_step_sources() -> bytes:
    """Hash all files from which tasks are compiled."""
    folders = Path(__file__).parent, Path(quantized.__file__).parent
    paths = [path for folder in folders for path in sorted(folder.glob("*.py"))]
    return hash_sources(Path(cached.__file__), *paths)


def viewer(element: Any, is_written: bool = False) -> Any:
    """Make `view(address, shape)` for compiled code: a contiguous array of this Numba type."""

    def generate(context: Any, code: Code, signature: Any, values: Any) -> Any:
        array = context.make_array(signature.return_type)(context, code)
        shape = cgutils.unpack_tuple(code, values[1])
        strides = [INT64(context.get_abi_sizeof(context.get_data_type(element)))]
        for size in reversed(shape[1:]):
            strides.insert(0, code.mul(strides[0], size))
        data = code.inttoptr(values[0], array.data.type)
        populate_array(array, data, shape, strides, strides[-1], None)
        return array._getvalue()

    def view(_: Any, address: Any, shape: Any) -> Any:
        kind = types.Array(element, len(shape), "A", readonly=not is_written)
        return kind(address, shape), generate

    return intrinsic(view)


view_floats: Final = viewer(types.float32)
view_integers: Final = viewer(types.int64, is_written=True)
view_spans: Final = viewer(numba.from_dtype(SPAN))
VIEWERS: Final = {"F32": view_floats, "BF16": viewer(types.uint16), "F16": viewer(types.int16)}


@subroutine
def operands(op: Operation, step: Step, band: int) -> tuple[Matrix, Matrix, Matrix]:
    """Find y, x and the other input in the rows of a band. The last reaches to the rows' end."""
    first, count = band * op.band_rows, op.band_rows
    if count == SPAN_BANDS:
        span = view_spans(step.spans, (step.span_count,))[band]
        first, count = span.row, span.rows
    rows = view_floats(step.states, (step.rows, step.width))[first : first + count]
    return rows[:, op.y : op.y + op.y_width], rows[:, op.x : op.x + op.x_width], rows[:, op.other :]


@written()
def call_task(code: Code, address: Value, *arguments: Value) -> None:
    """Call the `TaskFunction` at this address."""
    kind = ir.FunctionType(cgutils.voidptr_t, [argument.type for argument in arguments])
    code.call(code.inttoptr(address, kind.as_pointer()), arguments)
