"""The second sum of a round, and the next weights that follow from it, one block at a time.

As in Flower's `aggregate_arrayrecords`, the replies decide which arrays go on, and their types.
Deviation: the mean of integers is rounded, because its fraction would show each site's value.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import islice
from pathlib import Path
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from compute.exact.quantize import Float64s, Int32s
from compute.flower.array_files import ArrayFile, ArrayForm, ArrayWriter
from compute.studies.ring import SumLayout, layout_values
from compute.studies.rounds import blocks
from compute.studies.rounds.blocks import ArrayBlock, BlockScale, zero_infinite
from compute.studies.rounds.optimizers import JointOptimizer, find_measured
from compute.studies.rounds.survey import ArrayVotes, TrainedArrays
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import quoted
from p2p_aios.types.rounds import CHUNK_VALUES

_OVERSHOOT: Final = 1.001
"""Rounding can carry a mean just beyond the largest number of its type."""


@dataclass(frozen=True)
class Averaging:
    """What the survey has settled. A site sends chunks of lanes, and a vector with the rest."""

    weights: ArrayFile
    votes: Mapping[str, ArrayVotes]
    scales: Sequence[BlockScale]

    @property
    def layout(self) -> SumLayout:
        """For each block, how many values rounding would lose. Then the values of exact blocks."""
        exact = sum(scale.block.count for scale in self.scales if scale.block.is_exact)
        return (len(self.scales), blocks.FLAG_BITS), (exact, blocks.WIDE_BITS)

    @cached_property
    def chunk_values(self) -> list[int]:
        lanes = sum(scale.lanes * scale.block.count for scale in self.scales)
        return [min(CHUNK_VALUES, lanes - start) for start in range(0, lanes, CHUNK_VALUES)]

    def encode(
        self, trained: TrainedArrays | None, share: float, vector: list[int]
    ) -> Iterator[Int32s]:
        """Yield a site's chunks. vector: is filled on the way, and whole at the end."""
        if trained is None:
            vector += [0] * layout_values(self.layout)
            yield from (np.zeros(count, np.int32) for count in self.chunk_values)
            return
        wide, waiting, count = list[int](), list[Int32s](), 0
        for scale in self.scales:
            old = zero_infinite(scale.block.read(self.weights))
            new = zero_infinite(trained.read(scale.block))
            vector.append(scale.count_lost(old, new))
            grid, chance = trained.find_grid(scale.block), trained.open_stream("mean", scale.block)
            if scale.block.is_exact:
                wide += scale.to_wide(old, new, share, grid, chance)
                continue
            waiting.append(scale.to_lanes(old, new, share, grid, chance))
            if (count := count + len(waiting[-1])) >= CHUNK_VALUES:
                lanes = np.concatenate(waiting)
                waiting, count = [lanes[CHUNK_VALUES:]], count - CHUNK_VALUES
                yield lanes[:CHUNK_VALUES]
        vector += wide
        if count:
            yield np.concatenate(waiting)


class MeanArrays:
    """The mean of the sites' arrays. It has the same bits at every site."""

    def __init__(self, averaging: Averaging, total: Sequence[int], lanes: Path) -> None:
        """total: of the vectors. lanes: a file with the sums of the chunks, one after another."""
        self.old, self._votes, self._lanes = averaging.weights, averaging.votes, lanes
        flags, wide = total[: len(averaging.scales)], iter(total[len(averaging.scales) :])
        pairs = zip(averaging.scales, flags, strict=True)
        self.lost = sorted({scale.block.name for scale, flag in pairs if flag >= blocks.LOST_MIN})
        """The arrays of which rounding has lost values."""
        self.dropped = [name for name, vote in self._votes.items() if not vote.returned]
        self._places: dict[str, list[tuple[BlockScale, int]]] = {
            name: [] for name, vote in self._votes.items() if vote.returned
        }
        self._exact: dict[ArrayBlock, Float64s] = {}
        offset = 0
        for scale in averaging.scales:
            self._places[scale.block.name].append((scale, offset))
            offset += 4 * scale.lanes * scale.block.count
            if scale.block.is_exact:
                self._exact[scale.block] = scale.from_wide([*islice(wide, scale.block.count)])

    @property
    def names(self) -> list[str]:
        return [*self._places]

    def read(self, name: str) -> Iterator[tuple[ArrayBlock, Float64s, Float64s]]:
        """Yield each block of an array, with its old values and their mean.

        Where an old value is not finite, the mean stands in for it.
        """
        for block, old, mean in self._read_unrounded(name):
            yield block, old, mean if self.floats_of(name) else np.rint(mean)

    def _read_unrounded(self, name: str) -> Iterator[tuple[ArrayBlock, Float64s, Float64s]]:
        for scale, offset in self._places[name]:
            block, old = scale.block, scale.block.read(self.old)
            if block.is_exact:
                mean = self._exact[block]
            else:
                total = np.fromfile(self._lanes, "<i4", scale.lanes * block.count, offset=offset)
                mean = scale.from_lanes(zero_infinite(old), total)
            is_finite = np.isfinite(old)
            yield block, (old if is_finite.all() else np.where(is_finite, old, mean)), mean

    def list_rounded(self) -> list[str]:
        """Name the arrays of integers that some site has changed, except for counters."""
        return [
            name
            for name in self.names
            if not self.floats_of(name) and self.old.forms[name].size > 1
            if any((old != mean).any() for _, old, mean in self._read_unrounded(name))
        ]

    def write_changes(self, path: Path) -> None:
        forms = {name: _as_floats(self.old.forms[name]) for name in self.names}
        with ArrayWriter(path, forms) as writer:
            for name in forms:
                for block, old, mean in self.read(name):
                    writer.write(name, block.start, mean - old)

    def floats_of(self, name: str) -> str | None:
        return self._votes[name].floats

    def keeps_infinite(self, name: str) -> bool:
        return self._votes[name].keeps_infinite > 0


class JointStep:
    """Applies the joint optimizer in round `number`."""

    def __init__(
        self, means: MeanArrays, optimizer: JointOptimizer, moments: ArrayFile | None, number: int
    ) -> None:
        self._means, self._optimizer, self._moments = means, optimizer, moments
        self._number, self._measured = number, find_measured(means.old.forms)

    def write(self, weights_path: Path, moments_path: Path) -> None:
        """Raises Invalid(`update_diverged`)."""
        old, names = self._means.old.forms, self._means.names
        forms = {name: ArrayForm(self._choose_kind(name), old[name].shape) for name in names}
        moment_forms = {
            moment: _as_floats(forms[name]) for name in names for moment in self._moments_of(name)
        }
        with (
            ArrayWriter(weights_path, forms) as weights,
            ArrayWriter(moments_path, moment_forms) as kept,
        ):
            for name in names:
                for block, new, moments in self._step(name):
                    weights.write(name, block.start, self._cast(block, new, forms[name].kind))
                    for moment, values in zip(self._moments_of(name), moments, strict=True):
                        fitted = self._fit(name, values, moment_forms[moment].kind)
                        kept.write(moment, block.start, fitted)

    def _step(self, name: str) -> Iterator[tuple[ArrayBlock, Float64s, Sequence[Float64s]]]:
        for block, old, mean in self._means.read(name):
            if name in self._measured:
                yield block, mean, ()
                continue
            moments = [self._read_moment(moment, block) for moment in self._moments_of(name)]
            with np.errstate(all="ignore"):  # `_fit` tells.
                stepped = self._optimizer.step(self._number, old, mean, moments)
            yield block, *stepped

    def _moments_of(self, name: str) -> list[str]:
        count = 0 if name in self._measured else self._optimizer.moments
        return [f"{order} {name}" for order in range(count)]

    def _read_moment(self, moment: str, block: ArrayBlock) -> Float64s:
        if self._moments is None or moment not in self._moments.forms:
            return np.zeros(block.count)
        return self._moments.read(moment, block.start, block.count).astype(np.float64)

    def _choose_kind(self, name: str) -> str:
        form = self._means.old.forms[name]
        if (kind := self._means.floats_of(name)) or form.kind[0] == "f":
            return kind or "f8"
        are_whole = (self._is_whole(block, new, form) for block, new, _ in self._step(name))
        return form.kind if all(are_whole) else "f8"

    def _is_whole(self, block: ArrayBlock, new: Float64s, form: ArrayForm) -> bool:
        if np.array_equal(new, block.read(self._means.old)):
            return True
        if not np.abs(new).max() < 1 << 63:
            return False
        return np.array_equal(new.astype(np.int64).astype(form.kind), new)

    def _cast(self, block: ArrayBlock, new: Float64s, kind: str) -> NDArray[Any]:
        means = self._means
        if kind[0] != "f":
            old = means.old.read(block.name, block.start, block.count)
            # A float64 lacks the last digits of a constant such as a seed.
            return old if np.array_equal(new, old) else new.astype(np.int64).astype(kind)
        cast = self._fit(block.name, new, kind)
        if means.keeps_infinite(block.name):
            before = block.read(means.old)
            cast[np.isinf(before)] = before[np.isinf(before)]
            cast[np.isnan(before)] = np.nan
        return cast

    def _fit(self, name: str, values: Float64s, kind: str) -> NDArray[Any]:
        """No cast overflows, because machines differ in that."""
        most = min(float(np.finfo(kind).max), blocks.MAGNITUDE_MAX)
        largest = np.maximum(values.max(), -values.min())
        if not largest <= most * _OVERSHOOT:
            why = f"in round {self._number}, the joint step has made a value of {quoted(name)} "
            raise Invalid("update_diverged", f"{why}infinite or NaN; lower the rates")
        return (values.clip(-most, most) if largest > most else values).astype(kind)


def _as_floats(form: ArrayForm) -> ArrayForm:
    return ArrayForm("f4" if form.kind in ("f2", "f4") else "f8", form.shape)
