"""Which slices of secret test rows are free.

A task reserves one slice for each round, side by side. If it ends early, the others are still
secret, and the next tasks can use them. Otherwise, somebody could use up the rows of all examiners
with tasks that never start.
"""

from dataclasses import replace
from typing import Final

from p2p_aios.ledger.learning.records import RETURNED_MAX, RowOffer, SliceRange


def find_slices(offer: RowOffer, count: int) -> int | None:
    """The first of so many free slices side by side. None if there are too few."""
    fitting = (each.first for each in offer.returned if each.count >= count)
    fresh = offer.used if offer.terms.slices - offer.used >= count else None
    return next(fitting, fresh)


def take_slices(offer: RowOffer, first: int, count: int) -> RowOffer:
    """Reserve the slices that `find_slices` has found."""
    if first == offer.used:
        return replace(offer, used=offer.used + count)
    left = tuple(
        SliceRange(first + count, each.count - count) if each.first == first else each
        for each in offer.returned
    )
    return replace(offer, returned=tuple(each for each in left if each.count))


def return_slices(offer: RowOffer, first: int, count: int) -> RowOffer:
    """Slices that no round has used are free again."""
    if not count:
        return offer
    merged: list[SliceRange] = []
    for each in sorted((*offer.returned, SliceRange(first, count)), key=_first):
        if merged and merged[-1].first + merged[-1].count == each.first:
            each = SliceRange(merged[-1].first, merged.pop().count + each.count)
        merged.append(each)
    used = offer.used
    if merged[-1].first + merged[-1].count == used:
        used = merged.pop().first
    largest: Final = sorted(merged, key=lambda each: (-each.count, each.first))[:RETURNED_MAX]
    return replace(offer, used=used, returned=tuple(sorted(largest, key=_first)))


def _first(slices: SliceRange) -> int:
    return slices.first
