"""The first sum of a round: the sites' shares, the forms of their arrays, and their scales."""

from collections.abc import Iterator, Mapping
from itertools import islice
from pathlib import Path
from typing import Final, NamedTuple

import numpy as np

from compute.exact.quantize import Float64s
from compute.flower.array_files import ArrayFile
from compute.privacy.discrete import RandomBytes
from compute.studies.ring import SumLayout, layout_values
from compute.studies.rounds import blocks
from compute.studies.rounds.blocks import ArrayBlock, BlockScale
from compute.studies.rounds.dither import Dither, count_rounded_steps
from compute.studies.rounds.grids import Grid
from compute.studies.rounds.training import LocalReply
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import listed, quoted

SHARE_MAX: Final = float(1 << 48)


class ArrayVotes(NamedTuple):
    """How many sites have returned an array, and in which form."""

    returned: int = 0
    float16: int = 0
    float32: int = 0
    float64: int = 0
    keeps_infinite: int = 0
    replaces_infinite: int = 0

    @property
    def floats(self) -> str | None:
        """The widest type of floats that a site has returned."""
        return "f8" if self.float64 else "f4" if self.float32 else "f2" if self.float16 else None


class TrainedArrays:
    """What a site has made of the joint weights, under their names."""

    def __init__(self, path: Path, weights: ArrayFile, reply: LocalReply) -> None:
        """Raises Invalid(`flower_reply_unfit`).

        The submitter reads the messages, so they have no name or shape that only the site knows.
        """
        self._file = file = ArrayFile(path)
        self._given = {name: name for name in file.forms}
        if [*file.forms] == [*map(str, range(len(weights.forms)))]:  # A list has no names.
            self._given = dict(zip(weights.forms, file.forms, strict=True))
        self.kinds = {name: file.forms[given].kind for name, given in self._given.items()}
        if not file.values or self._given.keys() - weights.forms.keys():
            names = listed([*weights.forms])
            raise _unfit(f"train must return all or some of the arrays that it gets: {names}")
        for name, given in self._given.items():
            if file.forms[given].shape != (shape := weights.forms[name].shape):
                why = f"train must return {quoted(name)} with the shape that it gets, {shape}"
                raise _unfit(why)
        self._dither = Dither(file, reply.share, reply.step)

    def find_grid(self, block: ArrayBlock) -> Grid:
        return self._dither.grids[self._given[block.name]]

    def open_stream(self, purpose: str, block: ArrayBlock) -> RandomBytes:
        return self._dither.open_stream(f"{purpose} {block.start} {block.name}")

    def read(self, block: ArrayBlock) -> Float64s:
        return self._file.read(self._given[block.name], block.start, block.count).astype(np.float64)


class Survey:
    """Of the arrays that the sites return for these weights in round `number`."""

    def __init__(self, weights: ArrayFile, number: int) -> None:
        self._weights, self._number = weights, number
        self._blocks = blocks.split_blocks(weights.forms)

    @property
    def layout(self) -> SumLayout:
        votes = 1 + len(ArrayVotes()) * len(self._weights.forms), blocks.FLAG_BITS
        return (1, blocks.WIDE_BITS), votes, (2 * len(self._blocks), blocks.WIDE_BITS)

    def measure(self, trained: TrainedArrays | None, share: float) -> list[int]:
        """trained: None if the share is 0. Raises Invalid(`update_diverged`)."""
        if not 0 <= share <= SHARE_MAX:
            why = "a site's weight in the mean is negative, or beyond 2^48"
            raise Invalid("update_diverged", why)
        if trained is None:
            return [0] * layout_values(self.layout)
        votes = dict.fromkeys(self._weights.forms, ArrayVotes())
        for name, kind in trained.kinds.items():
            votes[name] = ArrayVotes(1, kind == "f2", kind == "f4", kind == "f8")
        sizes = []
        for block in self._blocks:
            largest = (0.0, 0.0)
            if block.name in trained.kinds:
                largest, votes[block.name] = self._inspect(block, trained, votes[block.name])
            chance = trained.open_stream("survey", block)
            sizes += [
                0 if block.is_exact else blocks.bound_size(it, share, chance) for it in largest
            ]
        return [blocks.fix_share(share), 1, *(n for vote in votes.values() for n in vote), *sizes]

    def read(
        self, totals: Iterator[int], sites: int
    ) -> tuple[dict[str, ArrayVotes], list[BlockScale]]:
        """Take the next totals. No scales: no site has trained.

        Raises Invalid(`flower_reply_unfit`).
        """
        shares, trained = islice(totals, 2)
        width = len(ArrayVotes())
        votes = {name: ArrayVotes(*islice(totals, width)) for name in self._weights.forms}
        sizes = {block: [*islice(totals, 2)] for block in self._blocks}
        if shares <= 0:
            return votes, []
        check_alike(votes, trained)
        returned = {block: pair for block, pair in sizes.items() if votes[block.name].returned}
        return votes, [*blocks.choose_scales(returned, shares, sites)]

    def _inspect(
        self, block: ArrayBlock, trained: TrainedArrays, vote: ArrayVotes
    ) -> tuple[tuple[float, float], ArrayVotes]:
        """Bound a block's values and changes in their disguise, and add to its array's vote."""
        old, new = block.read(self._weights), trained.read(block)
        where = f"in round {self._number}, a value of {quoted(block.name)}"
        if not np.isfinite(_largest(old) + _largest(new)):
            is_finite = np.isfinite(new)
            if not np.array_equal(new[~is_finite], old[~is_finite], equal_nan=True):
                why = "has become infinite or NaN; check the data and the learning rate"
                raise Invalid("update_diverged", f"{where} {why}")
            is_replaced = bool((is_finite & ~np.isfinite(old)).any())
            vote = vote._replace(
                keeps_infinite=vote.keeps_infinite or not is_finite.all(),
                replaces_infinite=vote.replaces_infinite or is_replaced,
            )
            old, new = blocks.zero_infinite(old), blocks.zero_infinite(new)
        if max(_largest(old), largest := _largest(new)) >= blocks.MAGNITUDE_MAX:
            why = "is beyond ±3.4e38, the most that a study can average"
            raise Invalid("update_diverged", f"{where} {why}")
        change = _largest(new - old)
        grid = trained.find_grid(block)
        moved = min(change, grid.bound_step(largest) * count_rounded_steps(grid))
        return (largest + moved, change + moved), vote


def _largest(values: Float64s) -> float:
    """NaN if any value is."""
    return float(np.maximum(values.max(), -values.min()))


def check_alike(votes: Mapping[str, ArrayVotes], trained: int) -> None:
    """trained: how many sites have. Raises Invalid(`flower_reply_unfit`)."""
    for name, vote in votes.items():
        if vote.returned not in (0, trained):
            raise _unfit(f"only some sites return {quoted(name)}; all must return the same arrays")
        if 0 < vote.float16 + vote.float32 + vote.float64 < trained:
            # The dither of a whole step would stay in a mean that is not rounded.
            raise _unfit(f"only some sites return integers in {quoted(name)}; all or none must")
        if vote.keeps_infinite and vote.replaces_infinite:
            why = f"the infinite or NaN values of {quoted(name)} must all stay, or all be replaced"
            raise _unfit(why)


def _unfit(why: str) -> Invalid:
    return Invalid("flower_reply_unfit", why)
