"""Finds where each entry begins in files whose entries have different lengths.

An entry tells its length, so the next one is only found after it. One walk from entry to entry
would be slow in Python. So many *lanes* walk at once, each from its own start to the start of the
next lane. One step moves all lanes by one entry, with a few operations on whole arrays.

Only the first start of each *stretch* is known. The others are guesses: places that look like the
beginning of a record. If a lane walks past the start of the next lane without stopping there, this
guess was wrong. The lane then goes on, and what the wrong lane found is dropped. So the result does
not depend on the guesses, only the speed does.
"""

import re
from typing import Final, Protocol

import numpy as np

from p2p_aios.bitcoin.integers import Data, Ints

LANE_BYTES: Final = 6_007
"""No multiple of a power of two, because such places share a line of the processor's cache."""
FAR: Final = 1 << 60
"""Behind all data: where a lane goes that met impossible data."""


class Grammar(Protocol):
    """Knows how long each entry is, and how entries form records.

    The state of a lane is a column of integers. Its first row is 0 where a record ends.
    """

    @property
    def rows(self) -> int:
        """Length of the column."""

    @property
    def likely(self) -> re.Pattern[bytes]:
        """Matches what is probably the beginning of a record."""

    def advance(self, data: Data, at: Ints, state: Ints) -> tuple[Ints, Ints, Ints]:
        """One step: where each lane goes next, its next state, and what it found.

        If a lane found nothing, this is a negative position.
        """


def walk_stretches(data: Data, grammar: Grammar, starts: Ints, stops: Ints) -> tuple[Ints, Ints]:
    """Walk whole stretches of records. starts, stops: one for each stretch, ascending.

    A stretch ends with the first record that ends at its stop, or behind it.

    Returns where each stretch ends, or `FAR` if its data is impossible, and the positions of all
    entries, ascending.
    """
    begins = [_guess_begins(data, grammar, *pair) for pair in zip(starts, stops, strict=True)]
    lanes = np.concatenate([np.zeros(0, np.int64), *begins])
    stretch = np.repeat(np.arange(len(starts)), [len(each) for each in begins])
    ends, is_wrong = lanes.copy(), np.zeros(len(lanes), bool)
    found, owners = [np.zeros(0, np.int64)], [np.zeros(0, np.int64)]
    while True:
        kept = np.flatnonzero(~is_wrong)
        is_last = np.append(stretch[kept][1:] != stretch[kept][:-1], True)
        goals = np.where(is_last, stops[stretch[kept]], np.append(lanes[kept][1:], 0))
        is_behind, has_passed = ends[kept] < goals, (ends[kept] > goals) & ~is_last
        if has_passed.any():
            # A lane may itself be wrong if the one before it has passed too. The next round shows.
            is_right = has_passed & ~np.append(False, has_passed[:-1])
            is_wrong[kept[np.flatnonzero(is_right) + 1]] = True
        elif is_behind.any():
            walkers = kept[is_behind]
            ends[walkers], marks, by = _walk(data, grammar, ends[walkers], goals[is_behind])
            found.append(marks)
            owners.append(walkers[by])
        else:
            entries = np.concatenate(found)[~is_wrong[np.concatenate(owners)]]
            return ends[kept[is_last]], np.sort(entries)


def _guess_begins(data: Data, grammar: Grammar, start: int, stop: int) -> Ints:
    """The start of a stretch, and places in it that look like the beginning of a record."""
    begins, text = [start], data.octets.data
    for mark in range(start + LANE_BYTES, stop, LANE_BYTES):
        match = grammar.likely.search(text, mark, min(mark + LANE_BYTES, stop))
        if match:
            begins.append(match.start())
    return np.array(begins, np.int64)


def _walk(data: Data, grammar: Grammar, starts: Ints, stops: Ints) -> tuple[Ints, Ints, Ints]:
    """Walk each lane until a record ends at its stop, or behind it.

    Returns where each lane ended, the positions of all entries, and the lane of each entry.
    """
    ends = starts.astype(np.int64)
    lane = np.flatnonzero(starts < stops)
    at, stop, state = ends[lane], stops[lane], np.zeros((grammar.rows, len(lane)), np.int64)
    stop = np.minimum(stop, data.size + 1)
    found, owners = [np.zeros(0, np.int64)], [np.zeros(0, np.int64)]
    while len(lane):
        at, state, marks = grammar.advance(data, at, state)
        found.append(marks)
        owners.append(lane)
        is_over = at >= np.where(state[0], data.size + 1, stop)
        if is_over.any():
            ends[lane[is_over]] = np.where(at[is_over] > data.size, FAR, at[is_over])
            on = np.flatnonzero(~is_over)
            lane, at, stop, state = lane[on], at[on], stop[on], state[:, on]
    marks, by_lane = np.concatenate(found), np.concatenate(owners)
    is_mark = marks >= 0
    return ends, marks[is_mark], by_lane[is_mark]
