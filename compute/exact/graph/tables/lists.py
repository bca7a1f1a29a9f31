"""Reads the lists in attributes, and finds values in them."""

from itertools import repeat
from typing import Annotated, Final, TypeAlias

import numpy as np

from compute.exact.graph.calls import Call
from compute.exact.graph.form import TEXT, Tensor
from compute.exact.graph.meter import CALL_WORK, OBJECT_WORK, check

Longs: TypeAlias = Annotated[Tensor, frozenset({np.dtype(np.int64)})]

MISS_WORK: Final = 800
"""Reading from memory that no cache holds."""
COMPARING_WORK: Final = 8
"""For each character of two equal texts."""


def one_of(*lists: Tensor | None, default: Tensor | None = None) -> Tensor:
    """Choose the given one of attributes that exclude each other. An empty list is not given."""
    given = [values for values in lists if values is not None and values.size]
    if not given and default is not None:
        return default
    check(len(given) == 1, "a list is missing, or is given in two forms")
    return given[0].ravel()


def check_lists(*lists: Tensor) -> None:
    check(all(it.shape == (lists[0].size,) for it in lists), "its lists differ in their lengths")


def check_range(numbers: Tensor, end: int, what: str) -> None:
    check(((numbers >= 0) & (numbers < end)).all(), f"there is no such {what}")


class Lookup:
    """Finds the places of texts or numbers in a list that is not empty. NaN finds NaN."""

    def __init__(self, call: Call, keys: Tensor) -> None:
        call.spend(20 * CALL_WORK)
        self.dtype = keys.dtype
        if keys.dtype == TEXT:
            call.make(keys.shape, 80, 2 * OBJECT_WORK)
            self._places = {key: place for place, key in enumerate(keys.tolist())}
            is_repeated = len(self._places) < len(keys)
            self.work = 2 * OBJECT_WORK + COMPARING_WORK * max(map(len, self._places))
        else:
            # Numbers could be chosen to collide in a dictionary.
            call.make(keys.shape, 24, OBJECT_WORK)
            self._order = keys.argsort(kind="stable")
            self._sorted = keys[self._order]
            is_repeated = bool(_are_same(self._sorted[1:], self._sorted[:-1]).any())
            self.work = 200 * (1 + len(keys).bit_length())
        check(not is_repeated, "a key occurs twice")

    def find(self, call: Call, x: Tensor) -> Tensor:
        """Give the place of each value, or -1. x: with the hidden axis."""
        check(x.dtype == self.dtype, "the input and the keys differ in their types")
        call.make(x.shape[1:], 32, self.work)
        call.spend(6 * CALL_WORK)
        if x.dtype == TEXT:
            places = map(self._places.get, x.ravel().tolist(), repeat(-1))
            return np.fromiter(places, np.int64, x.size).reshape(x.shape)
        near = self._sorted[:-1].searchsorted(x)
        return np.where(_are_same(self._sorted[near], x), self._order[near], -1)


def _are_same(a: Tensor, b: Tensor) -> Tensor:
    same: Tensor = (a == b) | ((a != a) & (b != b))
    return same
