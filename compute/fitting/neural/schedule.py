"""What each step of a neural training does. It follows from the recipe and the step's number.

Scoring held-back rows takes steps too, so that no part is much longer than the others.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum, auto
from fractions import Fraction
from functools import lru_cache
from hashlib import shake_128
from itertools import pairwise
from typing import Annotated, Final

import numpy as np

from compute.exact.quantize import Int64s
from compute.fitting.formats import RowSplit
from compute.fitting.learner import draw_setting
from p2p_aios.codec.limits import Range
from p2p_aios.units import FIXED_ONE

WARMUP_DIVISOR: Final = 10
"""The rate rises during the first tenth of the updates."""
SCORED_BATCHES: Final = 2
"""A step scores so many batches, since it needs no backward pass."""


@dataclass(frozen=True, slots=True)
class DescentSettings:
    epochs: Annotated[int, Range(1, 1000)]
    batch: Annotated[int, Range(1, 1 << 16)]
    """Most rows of an update. The batches of an epoch differ by at most one row."""
    rate: Annotated[int, Range(1, 1000 * FIXED_ONE)]
    """The highest learning rate, in units of 10^-9."""
    weight_decay: Annotated[int, Range(0, FIXED_ONE)]
    """In units of 10^-9."""
    validations: Annotated[int, Range(1, 32)]
    """How often the validation rows are scored, but at most once for each epoch."""

    def describe(self) -> dict[str, str]:
        return {
            "epochs": str(self.epochs),
            "batch": str(self.batch),
            "rate": f"{self.rate / FIXED_ONE:g}",
            "weight decay": f"{self.weight_decay / FIXED_ONE:g}",
        }


class StepKind(Enum):
    UPDATE = auto()
    VALIDATE = auto()
    TEST = auto()
    TEST_BASE = auto()
    """Scores the pretrained model alone, which is the baseline for chats."""


class StepSchedule:
    """Updates and validations in turns, and then the test."""

    def __init__(self, settings: DescentSettings, split: RowSplit, tests_base: bool) -> None:
        self.settings, self.split = settings, split
        self._epoch_updates = -(-split.train // settings.batch)
        self.updates = settings.epochs * self._epoch_updates
        self._scored_rows = SCORED_BATCHES * min(settings.batch, split.train)
        count = min(settings.validations, settings.epochs)
        self._stages: list[tuple[StepKind, range]] = []
        for start, end in pairwise(self.updates * n // count for n in range(count + 1)):
            self._stages.append((StepKind.UPDATE, range(start, end)))
            self._stages.append((StepKind.VALIDATE, range(0, split.validation, self._scored_rows)))
        for kind in (StepKind.TEST, StepKind.TEST_BASE) if tests_base else (StepKind.TEST,):
            self._stages.append((kind, range(0, split.test, self._scored_rows)))
        self.steps = sum(len(places) for _, places in self._stages)

    def locate(self, step: int) -> tuple[StepKind, int]:
        """Say what a step does, with the number of its update, or of its first held-back row."""
        for kind, places in self._stages:
            if step < len(places):
                return kind, places[step]
            step -= len(places)
        raise IndexError("the training has no such step")

    def batch(self, seed: int, update: int) -> Int64s:
        """Choose the rows of an update. Each epoch has all training rows, in a new order."""
        rows, count = self.split.train, self._epoch_updates
        epoch, place = divmod(update, count)
        return _shuffle(seed, epoch, rows)[rows * place // count : rows * (place + 1) // count]

    def rate(self, update: int) -> float:
        """The learning rate rises linearly, and then falls linearly towards zero."""
        warmup = self.updates // WARMUP_DIVISOR
        share = min((update + 1) / (warmup + 1), (self.updates - update) / (self.updates - warmup))
        return share * self.settings.rate / FIXED_ONE

    def scored(self, kind: StepKind, first: int) -> slice:
        """Find the rows that a step scores, among all rows."""
        tested = self.split.total - self.split.test
        is_validation = kind is StepKind.VALIDATE
        start, end = (self.split.train, tested) if is_validation else (tested, self.split.total)
        return slice(start + first, min(start + first + self._scored_rows, end))


def draw_bytes(count: int, *key: str | int) -> bytes:
    """Random bytes that follow from the key. numpy's streams may change with its version."""
    return shake_128(" ".join(map(str, key)).encode()).digest(count)


def parse_fixed(number: str) -> int:
    """Read a decimal number in units of 10^-9."""
    return round(Fraction(number) * FIXED_ONE)


def choose_setting[T](seed: int, draw: int, name: str, values: Sequence[T]) -> T:
    """As `draw_setting`, but draw 0 gets the first value, which is the default."""
    return draw_setting(seed, draw, name, values) if draw else values[0]


def choose_epochs(rows: int, batch: int, updates: int, least: int, most: int) -> int:
    """Few rows get more epochs, to come near this number of updates."""
    return min(max(least, updates // -(-rows // batch)), most)


@lru_cache(1)
def _shuffle(seed: int, epoch: int, rows: int) -> Int64s:
    return np.frombuffer(draw_bytes(8 * rows, "order", seed, epoch), "<u8").argsort(kind="stable")
