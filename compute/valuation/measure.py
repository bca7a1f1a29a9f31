"""The impact of each contributor of a round, in integers.

The value of a model is minus its mean loss on test rows. The impact of a contributor is its Shapley
value (`shapley`): the mean amount by which its part of the settled model raises this value. What
everybody could have copied from earlier rounds is taken out of each part first (`novelty`).

The ledger pays a seat budget × impact / max(sum of the positive impacts, reference), and returns
the rest to the submitter. Two rules follow from this:

- *The positive impacts together are at most the gain over the best earlier model.* So nobody earns
  by damaging the model first and repairing it later.
- *The reference is 1/64 of the remaining loss.* So an early round with large gains and a late one
  with small gains both earn the whole budget, and a round without a real gain earns almost nothing.

A negative impact becomes a debt. So it is only the harm beyond the noise margin (`noise`).

All panel members must get the same bytes. So the random orders come from a seed of the chain, and
the amount of work from a formula, never from a clock.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from hashlib import sha256
from typing import Final

import numpy as np

from compute.exact.products import inner_products
from compute.exact.quantize import Int32s, saturate
from compute.exact.shard import Shard
from compute.valuation.noise import GROUPS, NoiseMargin
from compute.valuation.novelty import published_directions, remove_known
from compute.valuation.shapley import (
    Coalition,
    draw_orders,
    equalize,
    prefixes_of,
    shapley_values,
)
from compute.valuation.values import (
    GroupedValue,
    choose_rows,
    grouped_values_of,
    median,
    values_of,
)
from p2p_aios.types.learning import Reason
from p2p_aios.types.model import ModelSpec
from p2p_aios.types.workload import order_pairs

REFERENCE_SHIFT: Final = 6
"""The reference is the loss of the best earlier model / 2^6."""
COPY_NEWS_MAX: Final = 10
"""An update with less new work than this, in thousandths, counts as a copy."""


@dataclass(frozen=True, slots=True)
class Valuation:
    """What the updates of a round were worth. The unit of all values is 2^-32 of mean loss."""

    impacts: tuple[int, ...]
    """One for each accepted update, in the order of the seats. Negative if it did harm. The sum of
    the positive ones is at most the gain of the new model over all earlier models of the task."""
    reference: int
    """The gain that earns the whole budget of a round. At least 1."""
    gain: int
    """How much better the new model is than the best earlier one. Negative if it is worse."""
    news: tuple[int | None, ...]
    """How much of each part is new work: its share of the squared length, in thousandths. None for
    a part without any effect on the model."""


def measure(
    spec: ModelSpec,
    model: Int32s,
    parts: Sequence[Int32s],
    *,
    known: Sequence[Int32s],
    earlier: Sequence[Int32s],
    shards: Sequence[Shard],
    seed: bytes,
    margin: NoiseMargin | None = None,
    rivals: Sequence[Int32s] = (),
) -> Valuation:
    """Measure what each accepted update of a round was worth.

    All vectors are int32 with 24 fractional bits, of shape (count_parameters(spec),).

    model: the model after the round. parts: for each accepted update, what it added to the model.
    known: the accepted updates of the previous round. earlier: models of the task before this
    round, newest first: its base, those of the rounds in `compared_rounds`, and the best one.
    shards: test rows, one shard for each owner; the median of the owners counts. seed: a random
    value that nobody knew before the updates were fixed. margin: None if all harm counts.
    rivals: the earlier models that the new one must beat; by default, all.
    """
    residuals = remove_known(parts, published_directions(known, earlier))
    contents = [sha256(residual.data).digest() for residual in residuals]
    orders = draw_orders(contents, seed, order_pairs(spec))
    coalitions = prefixes_of(orders)
    by_owner: list[list[int]] = []
    gains: list[int] = []
    references: list[int] = []
    rows = choose_rows(spec, shards, len(parts))
    joined = (_without_others(model, residuals, coalition) for coalition in coalitions)
    of_models = values_of(spec, [model, *(rivals or earlier)], rows)
    of_coalitions = grouped_values_of(spec, joined, rows, 1 if margin is None else GROUPS)
    for found, (settled, *others) in zip(of_coalitions, of_models, strict=True):
        values = dict(zip(coalitions, found, strict=True))
        shares = _shares(orders, values, contents)
        if margin is None:
            by_owner.append([share.whole for share in shares])
        else:
            by_owner.append(_forgive(shares, margin, loss=-max(settled, *others)))
        gains.append(settled - max(others))
        references.append(-max(others) >> REFERENCE_SHIFT)
    impacts = [median(found) for found in zip(*by_owner, strict=True)]
    gain = median(gains)
    return Valuation(
        impacts=_limit(impacts, max(0, gain)),
        reference=max(1, median(references)),
        gain=gain,
        news=tuple(map(_share_of_news, parts, residuals)),
    )


def _shares(
    orders: Sequence[Sequence[int]],
    values: Mapping[Coalition, GroupedValue],
    contents: Sequence[bytes],
) -> list[GroupedValue]:
    """The Shapley value of each seat: on all rows of an owner, and on each group of them."""
    columns = zip(*((value.whole, *value.by_group) for value in values.values()), strict=True)
    by_column = [
        equalize(shapley_values(orders, dict(zip(values, column, strict=True))), contents)
        for column in columns
    ]
    return [GroupedValue(seat[0], seat[1:]) for seat in zip(*by_column, strict=True)]


def _forgive(shares: Sequence[GroupedValue], margin: NoiseMargin, loss: int) -> list[int]:
    """Move negative values towards 0 by their margins."""
    return [
        max(share.whole, min(0, share.whole + margin.of_seats([seat], share.by_group, loss)))
        for seat, share in enumerate(shares)
    ]


def _without_others(
    model: Int32s, residuals: Sequence[Int32s], coalition: frozenset[int]
) -> Int32s:
    """The model without the new work of all seats that are not in the coalition."""
    found = model.astype(np.int64)
    for seat, residual in enumerate(residuals):
        if seat not in coalition:
            found -= residual
    return saturate(found)


def _share_of_news(part: Int32s, residual: Int32s) -> int | None:
    whole, new = (int(inner_products(each[None], each[None])[0, 0]) for each in (part, residual))
    return min(1000, 1000 * new // whole) if whole else None


def _limit(impacts: Sequence[int], gain: int) -> tuple[int, ...]:
    """Scale the positive impacts down, so that their sum is at most `gain`."""
    total = sum(max(0, impact) for impact in impacts)
    if total <= gain:
        return tuple(impacts)
    return tuple(impact * gain // total if impact > 0 else impact for impact in impacts)


def reason_of(valuation: Valuation, seat: int) -> Reason:
    """The reason for the income of an accepted update. seat: its index in `valuation.impacts`.

    A copy is called so, even if the small rest of it earned something.
    """
    impact, news = valuation.impacts[seat], valuation.news[seat]
    if news is None:
        return Reason.NO_CHANGE
    if news < COPY_NEWS_MAX:
        return Reason.REPEATS_EARLIER_WORK
    if impact > 0:
        return Reason.EARNED
    if impact < 0:
        return Reason.HARMFUL
    return Reason.MODEL_NOT_BETTER if valuation.gain <= 0 else Reason.NO_GAIN
