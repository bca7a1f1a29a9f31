"""Random selection with the beacon. Every node gets the same result.

The seed must be a mix that became known after the list of candidates was fixed.
"""

from bisect import bisect_right, insort
from collections.abc import Callable, Iterator, Sequence
from itertools import accumulate
from typing import Final

from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import invariant
from p2p_aios.units import Hash

_WORD: Final = 2**256
"""Larger than any bound. The largest ones are sums of the contribution trie (128 bits)."""


def draw_seed(purpose: str, mix: Hash, subject: bytes) -> Hash:
    """The seed for one purpose and subject, so that draws with the same mix are independent."""
    return sha256(b"aios/draw-" + purpose.encode() + b"/v1" + mix + subject)


def draw_number(seed: Hash, bound: int) -> int:
    """Uniform in 0..bound-1."""
    return _below(_words(seed), bound)


def draw_distinct[T](seed: Hash, population: Sequence[T], count: int) -> tuple[T, ...]:
    """`count` different elements in random order: the first steps of a Fisher-Yates shuffle."""
    pool, words = list(population), _words(seed)
    count = min(count, len(pool))
    for place in range(count):
        chosen = place + _below(words, len(pool) - place)
        pool[place], pool[chosen] = pool[chosen], pool[place]
    return tuple(pool[:count])


def draw_weighted[T](
    seed: Hash, population: Sequence[T], weights: Sequence[int], count: int
) -> tuple[T, ...]:
    """`count` different elements, one after the other, each with a chance in proportion to its
    weight among those that are left.

    weights: a positive integer for each element.
    """
    invariant(len(population) == len(weights), "each element has a weight")
    words = _words(seed)
    chosen: list[T] = []
    left = dict(enumerate(weights))
    while len(chosen) < min(count, len(population)):
        places, ends = list(left), list(accumulate(left.values()))
        # Draw again if an element is already taken. This needs few draws, as long as the taken ones
        # have at most half of the weight.
        free = ends[-1]
        while 2 * free > ends[-1] and len(chosen) < min(count, len(population)):
            place = places[bisect_right(ends, _below(words, ends[-1]))]
            weight = left.pop(place, 0)
            if weight:
                chosen.append(population[place])
                free -= weight
    return tuple(chosen)


def draw_along[T](
    seed: Hash, total: int, count: int, find: Callable[[int], tuple[T, int, int]]
) -> tuple[T, ...]:
    """As `draw_weighted`, for elements that lie side by side on a line, each as wide as its weight.

    total: length of the line.
    find: the element at a point of the line, and where it begins and ends.
    """
    words = _words(seed)
    chosen: list[T] = []
    taken: list[tuple[int, int]] = []
    while len(chosen) < count and total > 0:
        # A point on what is left of the line. Each taken part before it moves it to the right.
        point = _below(words, total)
        for start, end in taken:
            if point < start:
                break
            point += end - start
        element, start, end = find(point)
        chosen.append(element)
        insort(taken, (start, end))
        total -= end - start
    return tuple(chosen)


def _below(words: Iterator[int], bound: int) -> int:
    """Uniform in 0..bound-1. Skips words above the largest multiple of `bound`, to avoid bias."""
    invariant(0 < bound <= _WORD, "the bound is positive and not larger than a word")
    accepted = _WORD - _WORD % bound
    return next(word for word in words if word < accepted) % bound


def _words(seed: Hash) -> Iterator[int]:
    for counter in range(2**64):
        yield int.from_bytes(sha256(seed + counter.to_bytes(8, "big")), "big")
