"""Learners ask for sums of arrays. The same learner runs across sites, or at one site alone."""

import decimal
from collections.abc import Callable, Generator, Sequence
from dataclasses import dataclass, field
from typing import Any, Protocol, TypeVar

import numpy as np

from compute.exact.quantize import Int64s
from compute.studies.algorithm import Asking, relay
from compute.studies.course import DECIMALS
from compute.studies.ring import SumLayout, halves_of, layout_values
from compute.studies.rows import SiteRows
from compute.studies.training.table import CodedRows
from p2p_aios.errors import Invalid, invariant

T = TypeVar("T")


class ArrayQuestion(Protocol):
    """As a `SumQuestion`. Its fields may also be arrays."""

    @property
    def layout(self) -> SumLayout:
        """At most 64 bits a value. They must hold the total of all sites, with its sign."""

    def add(self, rows: CodedRows) -> Int64s: ...


Summing = Generator[ArrayQuestion, Int64s, T]


class RowCoder(Protocol):
    def read(self, rows: SiteRows) -> CodedRows: ...


def at_home[T](learner: Summing[T], *parts: CodedRows) -> T:
    """Run a learner on rows that are all here."""
    return answer_all(learner, lambda asked: sum(map(asked.add, parts[1:]), asked.add(parts[0])))


def answer_all[T](asking: Generator[Any, Any, T], answer: Callable[[Any], object]) -> T:
    total = None
    with decimal.localcontext(DECIMALS):
        while True:
            try:
                question = asking.send(total)
            except StopIteration as end:
                result: T = end.value
                return result
            total = answer(question)


def across_sites[T](learner: Summing[T], coder: RowCoder) -> Asking[T]:
    def answer(question: ArrayQuestion) -> Asking[Int64s]:
        return unpack_array(question.layout, (yield PackedQuestion(question, coder)))

    return relay(learner, answer)


@dataclass(frozen=True, slots=True)
class PackedQuestion:
    """Each run of an array is one long integer, so that Python never handles its single values."""

    TAG = "PackedQuestion"

    question: ArrayQuestion
    coder: RowCoder = field(compare=False)

    @property
    def layout(self) -> SumLayout:
        return packed_layout(self.question.layout)

    def measure(self, rows: SiteRows) -> list[int]:
        return pack_array(self.question.layout, self.question.add(self.coder.read(rows)))


def bits_for(bound: float) -> int:
    """For totals between -bound and bound."""
    return (int(bound).bit_length() + 8) // 8 * 8


def packed_layout(layout: SumLayout) -> SumLayout:
    return tuple((1, count * bits + 8) for count, bits in layout)


def pack_array(layout: SumLayout, values: Int64s) -> list[int]:
    """Raises Invalid(`study_overflow`)."""
    invariant(values.shape == (layout_values(layout),), "an array fits its layout")
    runs, start = [], 0
    for count, bits in layout:
        run = values[start : (start := start + count)]
        if int(np.abs(run).max(initial=0)) >> bits - 1:
            raise Invalid("study_overflow", "a sum is larger than the number of rows allows")
        words = run.astype("<u8") + np.uint64(1 << bits - 1)
        digits = np.ndarray(count, f"V{bits // 8}", words, strides=(8,)).copy()
        whole = int.from_bytes(digits.tobytes(), "little")
        runs.append(whole - halves_of(((count, bits),)))
    return runs


def unpack_array(layout: SumLayout, runs: Sequence[int]) -> Int64s:
    parts = []
    for (count, bits), run in zip(layout, runs, strict=True):
        data = (run + halves_of(((count, bits),))).to_bytes(count * bits // 8, "little")
        words = np.ndarray(count, "<u8", data + bytes(8), strides=(bits // 8,))
        parts.append(((words & (1 << bits) - 1) - np.uint64(1 << bits - 1)).astype(np.int64))
    return np.concatenate(parts)
