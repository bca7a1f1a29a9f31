"""Charges a row for its work and memory, from shapes, before anything is allocated.

A charge must depend on the row alone: not on its group, on a layout in memory, on the processor or
on what is cached. Then a row beyond its ceiling fails alike everywhere.
"""

from collections.abc import Callable, Hashable, Iterable, Sequence
from typing import Final, NamedTuple

from compute.exact.graph.form import Cost
from p2p_aios.errors import Invalid

WORK_PER_S: Final = 20 * 10**9
"""The rate that charges assume. No graph may be ten times slower."""
VALUE_WORK: Final = 48
"""One pass of numpy over one value, also with strides."""
PRODUCT_WORK: Final = 128
"""The same if it multiplies or divides floats: subnormal numbers make that slow."""
OBJECT_WORK: Final = 2_000
"""One step of Python for an item, such as a search in a dictionary."""
CALL_WORK: Final = 20_000
"""One call of numpy or of a compiled loop."""
NODE_WORK: Final = 10 * CALL_WORK
"""Each row pays it for each node, because a graph can force its rows to run one by one."""
GROUP_BYTES_MAX: Final = 1 << 28


class Apart(Exception):
    """The rows of a group cannot go on together. Those with equal keys may try again."""

    def __init__(self, keys: Sequence[Hashable]) -> None:
        self.keys = keys


class Charge(NamedTuple):
    """What some steps add to the account of a row."""

    work: int
    held_bytes: int
    """After the last of them. It is negative if they let go of more than they make."""
    peak_bytes: int
    """The most that is held beyond what was held before them."""


class Meter:
    """The account of each row in a group. They all have the same."""

    def __init__(self, ceiling: Cost, rows: int = 1) -> None:
        self.ceiling, self.rows = ceiling, rows
        self.work = self.held_bytes = self.peak_bytes = 0
        self._watched_peak_bytes = 0

    def spend(self, work: int) -> None:
        """Charge work. Raises Invalid(`row_too_costly`)."""
        self.work += int(work)
        if self.work > self.ceiling.work:
            why = f"the row needs more work than its ceiling of {self.ceiling.work:,}"
            raise Invalid("row_too_costly", why)

    def hold(self, size_bytes: int) -> None:
        """Charge memory. Raises Invalid(`row_too_costly`), and Apart if the group is too large."""
        self.held_bytes += int(size_bytes)
        if self.held_bytes > self.ceiling.memory_bytes:
            why = f"the row needs more than its ceiling of {self.ceiling.memory_bytes:,} bytes"
            raise Invalid("row_too_costly", why)
        if self.rows > 1 and self.held_bytes * self.rows > GROUP_BYTES_MAX:
            raise Apart(range(self.rows))
        self.peak_bytes = max(self.peak_bytes, self.held_bytes)
        self._watched_peak_bytes = max(self._watched_peak_bytes, self.held_bytes)

    def watch(self) -> Callable[[], Charge]:
        """Give a function that says what has been charged since now. It ends any earlier watch."""
        work, held_bytes = self.work, self.held_bytes
        self._watched_peak_bytes = held_bytes
        return lambda: Charge(
            self.work - work, self.held_bytes - held_bytes, self._watched_peak_bytes - held_bytes
        )

    def repeat(self, charge: Charge) -> bool:
        """Charge it at once. If `spend` or `hold` would raise on the way, only give False."""
        work, peak_bytes = self.work + charge.work, self.held_bytes + charge.peak_bytes
        if work > self.ceiling.work or peak_bytes > self.ceiling.memory_bytes:
            return False
        if self.rows > 1 and peak_bytes * self.rows > GROUP_BYTES_MAX:
            return False
        self.work, self.peak_bytes = work, max(self.peak_bytes, peak_bytes)
        self.held_bytes += charge.held_bytes
        return True

    @property
    def cost(self) -> Cost:
        return Cost(self.work, self.peak_bytes)


def count_values(shape: Iterable[int]) -> int:
    """Count an empty axis as 1, because numpy may still walk along the others."""
    count = 1
    for length in shape:
        if length < 0:
            raise failed("a length is negative")
        count *= int(length) or 1
    return count


def failed(why: str) -> Invalid:
    """Make the error of a row that the graph cannot calculate. `why` repeats none of its values."""
    return Invalid("graph_failed", why)


def unsupported(why: str) -> Invalid:
    """Make the error for attributes that ONNX allows, but that do not run here."""
    return Invalid("graph_unsupported", why)


def check(is_true: object, why: str) -> None:
    """Fail unless it holds. The rows of a group that fails are tried again one by one."""
    if not is_true:
        raise failed(why)
