"""Finds out, from a site's own rows, whether the cohort of a study could single out a person.

A researcher can fill a cohort with rows whose values are known, as in `cd4 in (300, 890) or
age == 81`. It then passes every least size, and its result is an equation for the one other row.
No such check is complete. What it finds is only for the owner.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace
from typing import Annotated, Final

import numpy as np
import numpy.typing as npt
import pyarrow as pa
import pyarrow.compute as pc

from compute.contributor.studies.cells import join_tests
from compute.studies.cohort import COHORT_BYTES_MAX, Cohort, CohortTerm, describe_cohort
from compute.studies.rules import DisclosureRules, strictest
from p2p_aios.codec.limits import Size
from p2p_aios.tables.dataset import DataText, DataTexts
from p2p_aios.tables.names import quoted

FEW_VALUES: Final = 5
CODES_MAX: Final = 10
"""A column with at most so many values has categories. Choosing some of them is ordinary."""
PARTS_NAMED_MAX: Final = 3

RowMask = npt.NDArray[np.bool_]


@dataclass(frozen=True, slots=True)
class PartEffect:
    """What one part of a condition does to the site's complete rows."""

    text: DataText
    widens: bool
    """Whether it adds rows, as a part of `or` does. Otherwise it removes rows."""
    in_context: int
    """The rows that it adds or removes, given the rest of the condition."""
    alone: int
    """The rows that it would add or remove without the rest."""


@dataclass(frozen=True, slots=True)
class CohortCounts:
    parts: Annotated[tuple[PartEffect, ...], Size(0, COHORT_BYTES_MAX)]
    narrowed: DataTexts
    """The analysed columns that have many values in the table, but few in the cohort."""


def find_singling(rows: int, counts: CohortCounts | None, rules: DisclosureRules) -> list[str]:
    """Why the owner must decide on a study that uses so many rows of this site.

    counts: None if an earlier version of the program has copied the rows.
    """
    least = strictest([rules]).cohort_min
    if rows < least:
        return [
            f"this site has {_spell_rows(rows)} in the study, fewer than its least cohort of "
            f"{least}, so the totals may show its single people, or the figures of another site"
        ]
    if counts is None:
        return ["its rows were copied before an upgrade, so its cohort has not been checked"]
    concerns = [text for part in counts.parts if (text := _judge(part, least, rules.cell_min))]
    concerns = list(dict.fromkeys(concerns))[:PARTS_NAMED_MAX]
    for column in counts.narrowed:
        concerns.append(
            f"the cohort narrows the analysed column {quoted(column)} to {FEW_VALUES} values or "
            "fewer, so the result may show the value of a single person"
        )
    return concerns


def _judge(part: PartEffect, cohort_min: int, cell_min: int) -> str:
    """A part that adds no row counts, too. Otherwise an approval would tell that nobody matches."""
    if part.widens and part.in_context < cohort_min:
        effect = f"adds {_spell_rows(part.in_context)}"
    elif not part.widens and 0 < part.in_context < cell_min:
        effect = f"removes {_spell_rows(part.in_context)}"
    elif not part.widens and 0 < part.alone < cell_min:
        effect = f"removes {_spell_rows(part.alone)}"
    else:
        return ""
    return f"the condition [{part.text}] {effect} here, so the result may show single people"


def _spell_rows(count: int) -> str:
    return {0: "no row", 1: "only 1 row"}.get(count, f"only {count:,} rows")


@dataclass(frozen=True, slots=True)
class _Condition:
    """A cohort's condition, or a part of it, with its value for each row."""

    terms: tuple[CohortTerm, ...]
    values: pa.ChunkedArray
    """True, false, or null for unknown."""
    parts: tuple["_Condition", ...] = ()

    def holds(self, is_negated: bool) -> RowMask:
        values = pc.invert(self.values) if is_negated else self.values
        return np.asarray(values.fill_null(False).to_numpy(), bool)

    def describe(self, is_negated: bool) -> str:
        return describe_cohort(
            Cohort((*self.terms, CohortTerm("not")) if is_negated else self.terms)
        )


class CohortCounter:
    """Makes the `CohortCounts` of a table that comes in parts."""

    def __init__(self, cohort: Cohort, numbers: Iterable[str]) -> None:
        """numbers: the columns of numbers that the cohort tests and that the study analyses."""
        self._cohort = cohort
        self._effects: list[PartEffect] = []
        self._in_table: dict[str, set[float]] = {name: set() for name in numbers}
        self._in_cohort: dict[str, set[float]] = {name: set() for name in self._in_table}

    def add(
        self, rows: pa.Table, test: Callable[[CohortTerm], pa.ChunkedArray], is_complete: RowMask
    ) -> None:
        """rows: normalised. test: the value of one test for each of them."""
        if not self._cohort.terms:
            return
        whole = self._cohort.fold(lambda term: _Condition((term,), test(term)), _join)
        effects = _find_effects(whole, is_complete)
        for place, earlier in enumerate(self._effects):
            in_context = effects[place].in_context + earlier.in_context
            alone = effects[place].alone + earlier.alone
            effects[place] = replace(earlier, in_context=in_context, alone=alone)
        self._effects = effects
        is_used = whole.holds(is_negated=False) & is_complete
        for name in self._in_table:
            self._in_table[name] |= _some_values(rows[name])
            self._in_cohort[name] |= _some_values(rows[name].filter(is_used))

    def finish(self) -> CohortCounts:
        narrowed = tuple(
            name
            for name, values in self._in_table.items()
            if len(values) > CODES_MAX and 0 < len(self._in_cohort[name]) <= FEW_VALUES
        )
        return CohortCounts(tuple(self._effects), narrowed)


def _join(joint: str, parts: list[_Condition]) -> _Condition:
    terms = (*(term for part in parts for term in part.terms), CohortTerm(joint))
    return _Condition(terms, join_tests(joint, [part.values for part in parts]), tuple(parts))


def _find_effects(whole: _Condition, is_complete: RowMask) -> list[PartEffect]:
    """Of all parts of a condition, always in the same order.

    What the whole of it removes shows only beside a study of all rows, which the memory of used
    rows notices.
    """

    def visit(
        condition: _Condition, is_negated: bool, widens: bool, decided: RowMask
    ) -> Iterator[PartEffect]:
        """decided: the rows whose place in the cohort depends on this condition."""
        joint = condition.terms[-1].operator
        if joint == "not":
            yield from visit(condition.parts[0], not is_negated, widens, decided)
            return
        if condition.parts:
            are_widening = joint == ("and" if is_negated else "or")  # by De Morgan's laws
            for part, other in zip(condition.parts, reversed(condition.parts), strict=True):
                other_holds = other.holds(is_negated)
                is_open = ~other_holds if are_widening else other_holds
                yield from visit(part, is_negated, are_widening, decided & is_open)
        holds = condition.holds(is_negated)
        affected = is_complete & (holds if widens else ~holds)
        in_context, alone = int((affected & decided).sum()), int(affected.sum())
        yield PartEffect(condition.describe(is_negated), widens, in_context, alone)

    *of_parts, _ = visit(whole, is_negated=False, widens=False, decided=is_complete)
    return of_parts


def _some_values(column: pa.ChunkedArray) -> set[float]:
    """Enough of its distinct values to tell whether they are many."""
    return set(pc.unique(column.drop_null())[: CODES_MAX + 1].to_pylist())
