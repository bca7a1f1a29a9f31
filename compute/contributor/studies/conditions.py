"""The condition of a cohort as a tree, which tells on which rows each of its parts decides."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass

import numpy as np
import numpy.typing as npt
import pyarrow as pa
import pyarrow.compute as pc

from compute.contributor.studies.cells import join_tests
from compute.studies.cohort import Cohort, CohortTerm, describe_cohort

RowFlags = npt.NDArray[np.bool_]


@dataclass(frozen=True, slots=True)
class JudgedCondition:
    """A condition, or a part of one, with its value for each row."""

    terms: tuple[CohortTerm, ...]
    values: pa.ChunkedArray
    """True, false, or null for unknown."""
    parts: tuple["JudgedCondition", ...] = ()

    def holds(self, is_negated: bool = False) -> RowFlags:
        values = pc.invert(self.values) if is_negated else self.values
        return np.asarray(values.fill_null(False).to_numpy(), bool)

    def walk(self) -> Iterator["ConditionPart"]:
        """All its parts, the innermost first, and at last itself."""
        return _walk(ConditionPart(self, False, False, np.ones(len(self.values), bool)))


@dataclass(frozen=True, slots=True)
class ConditionPart:
    condition: JudgedCondition
    is_negated: bool
    """Whether it stands under an odd number of `not`."""
    widens: bool
    """Whether it adds rows, as a part of `or` does. Otherwise it removes rows."""
    decided: RowFlags
    """The rows whose place in the cohort depends on it."""

    @property
    def text(self) -> str:
        terms = self.condition.terms
        return describe_cohort(Cohort((*terms, CohortTerm("not")) if self.is_negated else terms))


def judge_condition(
    cohort: Cohort, test: Callable[[CohortTerm], pa.ChunkedArray]
) -> JudgedCondition:
    """The cohort must have a condition. test: the value of one test for each row."""

    def join(joint: str, parts: list[JudgedCondition]) -> JudgedCondition:
        terms = (*(term for part in parts for term in part.terms), CohortTerm(joint))
        values = join_tests(joint, [part.values for part in parts])
        return JudgedCondition(terms, values, tuple(parts))

    return cohort.fold(lambda term: JudgedCondition((term,), test(term)), join)


def _walk(part: ConditionPart) -> Iterator[ConditionPart]:
    joint, inner = part.condition.terms[-1].operator, part.condition.parts
    if joint == "not":
        yield from _walk(ConditionPart(inner[0], not part.is_negated, part.widens, part.decided))
        return
    widens = joint == ("and" if part.is_negated else "or")  # by De Morgan's laws
    for own, other in zip(inner, reversed(inner), strict=True):
        other_holds = other.holds(part.is_negated)
        is_open = ~other_holds if widens else other_holds
        yield from _walk(ConditionPart(own, part.is_negated, widens, part.decided & is_open))
    yield part
