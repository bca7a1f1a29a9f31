"""What Flower's FedAvg and FedAvgM make of the sites' replies, from the totals of version 2.

As in Flower's `aggregate_arrayrecords`, the replies decide which arrays go on, and their types.
Deviation: integers stay integers if their means are whole, and a counter is rounded.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import islice
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from compute.exact.quantize import Float64s
from compute.flower.hosted.records import NamedArrays
from compute.studies.algorithm import Asking, refuse_measuring
from compute.studies.averaging import ERROR_BITS
from compute.studies.kinds.flower import means
from compute.studies.kinds.flower.settings import ARRAYS_BYTES_MAX, CallApp
from compute.studies.result import list_names
from compute.studies.ring import SumLayout
from compute.studies.rounds.survey import ArrayVotes, check_alike
from p2p_aios.errors import Invalid

_WHOLE_WITHIN: Final = 1 / (1 << ERROR_BITS)


@dataclass(slots=True)
class JointArrays:
    """The state that Flower's server would have. It has the same bits at every site."""

    arrays: NamedArrays = field(repr=False)
    sites: int
    momentum: float
    warnings: list[str] = field(default_factory=list)
    _lost: list[str] = field(default_factory=list)
    _velocity: dict[str, Float64s] = field(default_factory=dict, repr=False)

    def run_round(self, call: CallApp) -> Asking[list[int]]:
        """Train and average. Returns the total of `call`.

        Raises Invalid(`flower_reply_unfit`).
        """
        totals, old = iter((yield SurveyReplies(call))), self.arrays
        shares, trained = islice(totals, 2)
        votes = {name: ArrayVotes(*islice(totals, len(ArrayVotes()))) for name in old}
        sizes = {block: [*islice(totals, 2)] for block in means.split_blocks(old)}
        if shares > 0:
            check_alike(votes, trained)
            sizes = {block: pair for block, pair in sizes.items() if votes[block.name].returned}
            codes = tuple(means.choose_codes(sizes, shares, self.sites))
            self._update(votes, codes, (yield AddArrays(call, codes)))
        return [*totals]

    def explain(self) -> list[str]:
        """Say where the final arrays are not what their user may expect."""
        lost = (
            f"Some values of {list_names(self._lost)} are so small that they were rounded to zero, "
            "or lost all their digits. Scale them up, or give them an array without larger values."
        )
        return [*dict.fromkeys(self.warnings), *([lost] if self._lost else [])]

    def _update(
        self, votes: dict[str, ArrayVotes], codes: Sequence[means.BlockCode], total: list[int]
    ) -> None:
        old, totals, lost = self.arrays, iter(total), set()
        flat = {name: np.empty(old[name].size) for name in old if votes[name].returned}
        for code in codes:
            block, (mean, has_lost) = code.block, code.decode(old, totals)
            flat[block.name][block.start : block.start + block.count] = mean
            if has_lost:
                lost.add(block.name)
        if dropped := [name for name in old if name not in flat]:
            self.warnings.append(
                f"The app did not return {list_names(dropped)}. As in Flower, later rounds and the "
                "result have only the other arrays."
            )
        new = {name: _cast(self._push(name, flat[name]), old[name], votes[name]) for name in flat}
        self.arrays, self._lost = self._fit_result(new), sorted(lost)

    def _push(self, name: str, mean: Float64s) -> Float64s:
        """Add the server's momentum."""
        if self.momentum:
            old = self.arrays[name].ravel()
            mean = mean + self.momentum * self._velocity.get(name, 0.0)
            self._velocity[name] = mean - np.where(np.isfinite(old), old, mean)
        return mean

    def _fit_result(self, arrays: dict[str, Any]) -> NamedArrays:
        """The start weights fit into a result, but wider types may not."""
        limit = f"{ARRAYS_BYTES_MAX >> 20} MiB"
        if sum(array.nbytes for array in arrays.values()) > ARRAYS_BYTES_MAX:
            wide = [name for name, array in arrays.items() if array.dtype == np.float64]
            arrays |= {name: arrays[name].astype(np.float32) for name in wide}
            self.warnings.append(f"To fit into {limit}, {list_names(wide)} became float32.")
        if sum(array.nbytes for array in arrays.values()) > ARRAYS_BYTES_MAX:
            raise Invalid("flower_reply_unfit", f"the trained arrays need more than {limit}")
        return arrays


@dataclass(frozen=True, slots=True)
class SurveyReplies:
    """Each site trains, and sends all but the values: its share, votes, sizes and metrics."""

    TAG = "SurveyReplies"

    call: CallApp

    @property
    def layout(self) -> SumLayout:
        votes = 1 + len(ArrayVotes()) * len(self.call.arrays), means.FLAG_BITS
        sizes = 2 * len(means.split_blocks(self.call.arrays)), means.WIDE_BITS
        return ((1, means.WIDE_BITS), votes, sizes, *self.call.layout)

    measure = refuse_measuring


@dataclass(frozen=True, slots=True)
class AddArrays:
    """Each site sends the values of its arrays, in these codes."""

    TAG = "AddArrays"

    call: CallApp
    codes: tuple[means.BlockCode, ...] = field(compare=False, repr=False)

    @property
    def layout(self) -> SumLayout:
        return tuple(run for code in self.codes for run in code.layout)

    measure = refuse_measuring


def _cast(mean: Float64s, old: NDArray[Any], votes: ArrayVotes) -> NDArray[Any]:
    """Give a mean its shape and type. No cast overflows, because machines differ in that."""
    kind = "f8" if votes.float64 else "f4" if votes.float32 else "f2" if votes.float16 else None
    if kind is None and old.dtype.kind != "f":
        if np.array_equal(mean, old.ravel()):
            return old  # A float64 lacks the last digits of a constant such as a seed.
        whole = np.rint(mean)
        is_whole = old.ndim == 0 or np.abs(mean - whole).max() <= _WHOLE_WITHIN
        if is_whole and np.abs(whole).max() < 1 << 63:
            integers = whole.astype(np.int64).astype(old.dtype)
            if np.array_equal(integers, whole):
                return integers.reshape(old.shape)
    limits = np.finfo(kind or "f8")
    new: NDArray[Any] = mean.clip(limits.min, limits.max).astype(limits.dtype).reshape(old.shape)
    if votes.keeps_infinite:
        new[np.isinf(old)] = old[np.isinf(old)]
        new[np.isnan(old)] = np.nan
    return new
