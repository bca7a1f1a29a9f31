"""Cuts and joins rows and results without making a Python object of each."""

from abc import abstractmethod
from collections.abc import Iterable, Sequence
from itertools import chain
from typing import Self, TypeVar, overload

_Item = TypeVar("_Item")


class PackedSequence(Sequence[_Item]):
    """A sequence that makes its items on demand. It equals any other with the same items."""

    @abstractmethod
    def item(self, place: int) -> _Item:
        """Make the item at a valid place."""

    @abstractmethod
    def stretch(self, start: int, stop: int) -> Self:
        """Cut it between valid places."""

    @abstractmethod
    def extended(self, others: Sequence[Self]) -> Self | None:
        """Append others to a copy. None if they are packed in another way."""

    @overload
    def __getitem__(self, at: int) -> _Item: ...

    @overload
    def __getitem__(self, at: slice) -> Sequence[_Item]: ...

    def __getitem__(self, at: int | slice) -> _Item | Sequence[_Item]:
        if not isinstance(at, slice):
            return self.item(range(len(self))[at])
        places = range(len(self))[at]
        if places.step != 1:
            return [*map(self.item, places)]
        return self.stretch(places.start, places.start + len(places))

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Sequence) and list(self) == list(other)

    def __hash__(self) -> int:
        return hash(tuple(self))


def join_pieces[Item](pieces: Iterable[Sequence[Item]]) -> Sequence[Item]:
    """Join sequences. The whole is packed if all of them are."""
    first, *others = [piece for piece in pieces if piece] or [[]]
    if not others:
        return first
    if isinstance(first, PackedSequence):
        alike = [other for other in others if isinstance(other, type(first))]
        if len(alike) == len(others) and (whole := first.extended(alike)):
            return whole
    return [*chain(first, *others)]


class PieceReader[Item]:
    """Reads items in other portions than those in which they come."""

    def __init__(self, pieces: Iterable[Sequence[Item]]) -> None:
        self._pieces = iter(pieces)
        self._rest: Sequence[Item] = ()

    def take(self, count: int) -> Sequence[Item]:
        """Give the next items. They are fewer only at the end."""
        taken = []
        while count > len(self._rest) and (piece := next(self._pieces, None)) is not None:
            taken.append(self._rest)
            count, self._rest = count - len(self._rest), piece
        taken.append(self._rest[:count])
        self._rest = self._rest[count:]
        return join_pieces(taken)
