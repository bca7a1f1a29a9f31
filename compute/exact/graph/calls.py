"""What an operator gets beside its inputs and attributes."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any, Final, TypeVar

from compute.exact.graph.form import Tensor
from compute.exact.graph.loops import Loops
from compute.exact.graph.meter import CALL_WORK, VALUE_WORK, Meter, count_values

_T = TypeVar("_T")

PREPARING_WORK: Final = 4 * VALUE_WORK
"""Laying out one weight for a loop."""
_CACHED_VALUES: Final = 1 << 20
"""In a larger tensor, each value may miss the processor's caches, and so costs a further pass."""


@dataclass(slots=True)
class Call:
    """One run of one node, for a group of rows."""

    meter: Meter
    loops: Loops
    outputs: int
    """How many the node has. An operator may give more."""
    kept: list[Any] | None = None
    """Holds what `prepared` has made, if the node's weights are constants."""
    lasting_bytes: int = 0

    def make(self, shape: Iterable[int], item_bytes: int, work: int = VALUE_WORK) -> None:
        """Charge for arrays before they are made. Their memory counts until the node ends.

        shape: for one row, without the hidden axis. item_bytes, work: for each value.
        """
        count = count_values(shape)
        self.meter.hold(count * item_bytes)
        missing = max(0, count - _CACHED_VALUES) * min(work, VALUE_WORK)
        self.meter.spend(count * work + missing + CALL_WORK)

    def make_like(self, x: Tensor, work: int = VALUE_WORK, copies: int = 1) -> None:
        """Charge for arrays with the shape and the type of a tensor."""
        self.make(x.shape[1:], copies * x.itemsize, work)

    def spend(self, work: int) -> None:
        """Charge each row for further work."""
        self.meter.spend(work)

    @contextmanager
    def passing(self) -> Iterator[None]:
        """Let go of the memory that one turn of a loop has charged."""
        held_bytes = self.meter.held_bytes
        yield
        self.meter.held_bytes = held_bytes

    def keep_texts(self, size_bytes: int) -> None:
        """Charge for new texts. They count until the row ends, because tensors share them."""
        self.meter.hold(size_bytes)
        self.lasting_bytes += size_bytes

    def prepared(self, values: int, prepare: Callable[[], _T]) -> _T:
        """Lay out so many weights, only once if they are constants.

        prepare: reads only attributes and the inputs that the operator declares as `weights`.
        """
        if self.kept is None:
            self.make((values,), 24, PREPARING_WORK)
            return prepare()
        if not self.kept:
            self.kept.append(prepare())
        result: _T = self.kept[0]
        return result
