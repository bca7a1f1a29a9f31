"""Sums between rows and the ranges of event times at which they are at risk.

Adding a row when it enters and subtracting it when it leaves would lose all digits once risks
differ by 10¹⁶, as they do under a monotone likelihood. So nothing here subtracts.

A table has a column for each event time, and values have one for each row: both are (sums, ·).
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import pairwise
from typing import Protocol

import numpy as np

from compute.exact.quantize import Float64s, Int64s

TimeRanges = tuple[Int64s, Int64s]
"""For each row its first event time, and the one after its last. No range is empty."""


class RangeSums(Protocol):
    """Keeps sums in nodes, each of which stands for a range of event times."""

    @property
    def nodes(self) -> int: ...

    def cover(self, ranges: TimeRanges) -> Iterable[tuple[Int64s | slice, Int64s]]:
        """Pair rows with the nodes that make up their ranges. No pair repeats a row."""

    def to_times(self, nodes: Float64s) -> Float64s:
        """For each event time, add the nodes that contain it. This overwrites `nodes`."""

    def to_nodes(self, table: Float64s) -> Float64s:
        """For each node, add its event times."""


def add_at(table: Float64s, places: Int64s, values: Float64s) -> None:
    """Add columns of values to those of a table. NumPy is much faster with one line at a time."""
    for sums, line in zip(table, values, strict=True):
        np.add.at(sums, places, line)


@dataclass(frozen=True, slots=True)
class PrefixRanges:
    """For rows at risk from the beginning: a node is an event time with all earlier ones."""

    bounds: tuple[int, ...]
    """The first event time of each stratum, and then the number of all."""

    @property
    def nodes(self) -> int:
        return self.bounds[-1]

    def cover(self, ranges: TimeRanges) -> Iterator[tuple[slice, Int64s]]:
        yield slice(None), ranges[1] - 1

    def to_times(self, nodes: Float64s) -> Float64s:
        for first, stop in pairwise(self.bounds):
            backwards = nodes[:, first:stop][:, ::-1]
            backwards.cumsum(axis=1, out=backwards)
        return nodes

    def to_nodes(self, table: Float64s) -> Float64s:
        nodes = np.empty_like(table)
        for first, stop in pairwise(self.bounds):
            table[:, first:stop].cumsum(axis=1, out=nodes[:, first:stop])
        return nodes


@dataclass(frozen=True, slots=True)
class SegmentTree:
    """For any ranges: node k joins the nodes 2k and 2k + 1, and the event times are the leaves."""

    times: int

    @property
    def nodes(self) -> int:
        return 2 * self.times

    def cover(self, ranges: TimeRanges) -> Iterator[tuple[Int64s, Int64s]]:
        left, right = ranges[0] + self.times, ranges[1] + self.times
        while (is_open := left < right).any():
            rows = np.flatnonzero(is_open & (left & 1 == 1))
            yield rows, left[rows]
            rows = np.flatnonzero(is_open & (right & 1 == 1))
            yield rows, right[rows] - 1
            left, right = (left + 1) >> 1, right >> 1

    def to_times(self, nodes: Float64s) -> Float64s:
        for first, stop in self._levels():
            nodes[:, 2 * first : 2 * stop] += nodes[:, first:stop].repeat(2, axis=1)
        return nodes[:, self.times :]

    def to_nodes(self, table: Float64s) -> Float64s:
        nodes = np.hstack([np.zeros_like(table), table])
        for first, stop in reversed(self._levels()):
            children = nodes[:, 2 * first : 2 * stop]
            nodes[:, first:stop] = children[:, ::2] + children[:, 1::2]
        return nodes

    def _levels(self) -> list[tuple[int, int]]:
        """List the inner nodes of each depth, from the root down."""
        depths = range(self.times.bit_length())
        return [(1 << depth, min(2 << depth, self.times)) for depth in depths]
