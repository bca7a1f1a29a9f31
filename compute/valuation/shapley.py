"""Shapley values from random orders of the participants.

The Shapley value of a participant is its mean marginal contribution over all orders in which
participants can join (Shapley, 1953). Random orders estimate it (Castro et al., 2009). Each order
is used together with its reverse (Mitchell et al., arXiv:2104.12199). One such pair is already
exact if the value is a quadratic function of the joined parts. For small parts, it nearly is.

Unlike in truncated Shapley, no order is cut short. Every part moves the model by a similar amount,
so the last marginal contributions are as large as the first.
"""

from collections.abc import Mapping, Sequence
from hashlib import sha256

Coalition = frozenset[int]
"""Numbers of participants."""


def draw_orders(contents: Sequence[bytes], seed: bytes, pairs: int) -> list[list[int]]:
    """Random orders of the participants, each followed by its reverse.

    contents: for each participant, a hash of its part. The orders depend on it, and not on the
    participants' numbers.
    """
    orders: list[list[int]] = []
    for pair in range(pairs):
        salt = seed + pair.to_bytes(4, "big")
        ranks = [sha256(salt + content).digest() for content in contents]
        order = sorted(range(len(contents)), key=ranks.__getitem__)
        orders += [order, order[::-1]]
    return orders


def prefixes_of(orders: Sequence[Sequence[int]]) -> list[Coalition]:
    """All coalitions that occur while participants join in these orders, each once."""
    found = {frozenset(order[:size]): None for order in orders for size in range(len(order) + 1)}
    return list(found)


def shapley_values(orders: Sequence[Sequence[int]], values: Mapping[Coalition, int]) -> list[int]:
    """Mean marginal contribution of each participant, rounded down."""
    totals = [0] * len(orders[0])
    for order in orders:
        before = values[frozenset()]
        for size, seat in enumerate(order, start=1):
            after = values[frozenset(order[:size])]
            totals[seat] += after - before
            before = after
    return [total // len(orders) for total in totals]


def equalize(values: Sequence[int], contents: Sequence[bytes]) -> list[int]:
    """Give participants with equal parts the mean of their values, rounded down.

    Their true Shapley values are equal. Only the estimates differ.
    """
    shared: dict[bytes, list[int]] = {}
    for value, content in zip(values, contents, strict=True):
        shared.setdefault(content, []).append(value)
    return [sum(shared[content]) // len(shared[content]) for content in contents]
