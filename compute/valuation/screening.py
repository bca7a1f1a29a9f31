"""Screening: updates that harm the model on the test rows are left out.

An aggregation rule sees only the updates. If contributors have very different data, a hostile
update can look like an honest one to it. The test rows show the difference:

1. The rule combines all updates. An update does harm if the model would be better without its part.
2. The rule combines the updates again, without the 1, 2, 4, ... most harmful ones.
3. The best of these models counts, if it is better than the first one.

Then all of this is repeated once, except for a transformer.
So the model is never worse on these rows than with the rule
alone. Updates with more than half of the weight always stay, so test rows cannot replace the rule.

The noise margin (`noise`) decides only whether those that were left out are blamed. It must not
keep them in the model: attackers would stay within it, and their harm adds up over the rounds.

Source: Xie et al., "Zeno", ICML 2019 (arXiv:1805.10032), which also leaves out updates that raise
the loss of a few rows. Deviation: Zeno scores each update by itself. But an update from rows of one
class often raises the loss by itself, and lowers it together with others.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from itertools import chain
from operator import sub

import numpy as np

from compute.exact.aggregation.aggregate import Aggregate, aggregate, next_model
from compute.exact.aggregation.blend import Blend
from compute.exact.aggregation.content import content_ranks
from compute.exact.quantize import Int32s, Int64s, saturate
from compute.exact.shard import Shard
from compute.valuation.noise import GROUPS, NoiseMargin
from compute.valuation.values import choose_rows, grouped_values_of, median, values_of
from p2p_aios.types.aggregation import Aggregation, updates_needed
from p2p_aios.types.model import ModelSpec
from p2p_aios.types.workload import is_screened, screening_choices, screenings
from p2p_aios.units import Hash

KeptSeats = tuple[int, ...]


@dataclass(frozen=True, slots=True)
class Screened:
    """What the rule has made of the updates that were not left out."""

    kept: KeptSeats
    """Their seats, in order."""
    combined: Aggregate
    """It has a part for every seat. That of an update that was left out is zero."""
    model: Int32s
    """The model after the round: (d,), 24 fractional bits."""
    blamed: frozenset[int] = frozenset()
    """The seats that were left out, unless their harm together is within the noise margin."""


@dataclass(frozen=True, slots=True)
class RoundUpdates:
    """The updates of a round, and how its task combines them."""

    aggregation: Aggregation
    spec: ModelSpec
    base: Int32s
    """(d,), 24 fractional bits."""
    updates: Int32s
    """(n, d), in the order of the seats."""
    weights: Sequence[int]
    seed: Hash
    """As in `aggregate`."""
    margin: NoiseMargin | None = None
    """None: all harm counts."""
    version: int = 1
    """As in `aggregate`."""

    def combine(self, seats: KeptSeats) -> Screened:
        """Combine the updates of these seats. Raises as `aggregate`."""
        updates, weights = self.updates[list(seats)], [self.weights[seat] for seat in seats]
        found = aggregate(self.aggregation, updates, weights, self.seed, self.version)
        blend = _with_nothing_of_others(found.blend, seats, len(self.updates))
        model = next_model(self.base, found.delta)
        return Screened(seats, Aggregate(self.updates, blend), model)


def combine_updates(given: RoundUpdates, shards: Sequence[Shard]) -> Screened:
    """Combine the updates, and screen them if the task asks for it.

    shards: test rows, one shard for each owner. The median of the owners counts. Raises as
    `aggregate`.
    """
    found = unscreened = given.combine(tuple(range(len(given.updates))))
    if is_screened(given.aggregation, given.spec):
        rows = choose_rows(given.spec, shards, len(given.updates))
        for _ in range(screenings(given.spec)):
            better = _leave_out_harm(given, found, rows)
            if better is found:
                break  # the next screening would be the same
            found = better
        left_out = frozenset(unscreened.kept) - frozenset(found.kept)
        if left_out and _is_beyond_noise(given, left_out, (unscreened.model, found.model), rows):
            return replace(found, blamed=left_out)
    return found


def _is_beyond_noise(
    given: RoundUpdates, seats: frozenset[int], models: tuple[Int32s, Int32s], rows: Sequence[Shard]
) -> bool:
    """Whether these seats do more harm than their margin. models: with them, and without them."""
    if given.margin is None:
        return True
    excesses = []
    for before, after in grouped_values_of(given.spec, models, rows, GROUPS):
        by_group = list(map(sub, after.by_group, before.by_group))
        margin = given.margin.of_seats(seats, by_group, loss=-after.whole)
        excesses.append(after.whole - before.whole - margin)
    return median(excesses) > 0


def _leave_out_harm(given: RoundUpdates, found: Screened, rows: Sequence[Shard]) -> Screened:
    """The best model without harmful updates, or the same one if no other is better."""
    wide, parts = found.model.astype(np.int64), found.combined.parts()
    harms = _gains(given.spec, found.model, (saturate(wide - part) for part in parts), rows)
    ranks = content_ranks(given.updates)
    harmful = [seat for seat in found.kept if harms[seat] > 0]
    harmful.sort(key=lambda seat: (-harms[seat], ranks[seat]))
    choices = _choices(given, found.kept, harmful)
    models = [given.combine(seats).model for seats in choices]
    gains = _gains(given.spec, found.model, models, rows)
    if max(gains, default=0) <= 0:
        return found
    return given.combine(choices[gains.index(max(gains))])


def _choices(given: RoundUpdates, kept: KeptSeats, harmful: Sequence[int]) -> list[KeptSeats]:
    """The seats that stay without the 1, 2, 4, ... most harmful ones, and without all of these.

    More than half of all weight must stay, and as many updates as the rule needs. If the updates
    are large, only the last choices are tried.
    """
    weights, least = given.weights, updates_needed(given.aggregation)
    found: list[KeptSeats] = []
    for size in range(1, len(harmful) + 1):
        stay = tuple(seat for seat in kept if seat not in harmful[:size])
        if len(stay) < least or 2 * sum(weights[seat] for seat in stay) <= sum(weights):
            break
        found.append(stay)
    tried = screening_choices(given.spec, len(given.updates))
    return [found[size - 1] for size in _doubling(len(found))[-tried:]]


def _doubling(last: int) -> list[int]:
    """1, 2, 4, ..., last."""
    return sorted({last, *(1 << power for power in range(last.bit_length()))}) if last else []


def _gains(
    spec: ModelSpec,
    model: Int32s,
    others: Iterable[Int32s],
    shards: Sequence[Shard],
) -> list[int]:
    """By how much each of the others is better than the model."""
    by_owner = []
    for value, *found in values_of(spec, chain([model], others), shards):
        by_owner.append([each - value for each in found])
    return [median(gains) for gains in zip(*by_owner, strict=True)]


def _with_nothing_of_others(blend: Blend, seats: KeptSeats, count: int) -> Blend:
    """The result of a rule that saw only these seats, with shares for all `count` seats."""

    def shares(columns: slice) -> Int64s:
        known = blend.shares(columns)
        found = np.zeros((count, known.shape[1]), np.int64)
        found[list(seats)] = known
        return found

    return Blend(blend.delta, shares)
