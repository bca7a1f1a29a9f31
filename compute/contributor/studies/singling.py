"""Finds out, from a site's own rows, whether a study could single out a person.

A researcher can fill a cohort with rows whose values are known, as in `cd4 in (300, 890) or
age == 81`. It then passes every least size, and its result is an equation for the one other row.
No such check is complete. What it finds is only for the owner.
"""

from collections import Counter
from collections.abc import Collection
from dataclasses import dataclass
from functools import partial
from typing import Annotated, Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from compute.contributor.studies.cells import StudyCells
from compute.contributor.studies.conditions import JudgedCondition, RowFlags, judge_condition
from compute.contributor.studies.derived_sketches import have_values
from compute.contributor.studies.isolation import DerivedSketch, find_isolating
from compute.studies.cohort import Cohort
from compute.studies.derived.evaluation import evaluate_parts
from compute.studies.derived.expression import CONDITIONS, DerivedColumn
from compute.studies.derived.lineage import find_lineage, find_sources
from compute.studies.derived.wording import spell_expression
from compute.studies.rows import match_column
from compute.studies.rules import DisclosureRules, strictest
from p2p_aios.codec.limits import Size
from p2p_aios.tables.dataset import DataText, DataTexts
from p2p_aios.tables.names import quoted

FEW_VALUES: Final = 5
CODES_MAX: Final = 10
"""A column with at most so many values has categories. Choosing some of them is ordinary."""
FINDINGS_NAMED_MAX: Final = 3


@dataclass(frozen=True, slots=True)
class CountedRows:
    """Rows of the site that a study sets apart."""

    what: DataText
    """The beginning of a sentence, which their number ends."""
    count: int
    are_added: bool = False
    """Whether a part of `or` adds them to the cohort."""

    def are_few(self, rules: DisclosureRules) -> bool:
        if self.are_added:  # None counts, too: an approval would tell that nobody matches.
            return self.count < rules.cohort_min
        return 0 < self.count < rules.cell_min


@dataclass(frozen=True, slots=True)
class CohortCounts:
    """They hold under any rules, which may change while a study waits."""

    rows: Annotated[tuple[CountedRows, ...], Size(0, 1 << 20)] = ()
    narrowed: DataTexts = ()
    """The analysed columns of which the cohort leaves few values."""


def find_singling(
    rows: int,
    counts: CohortCounts,
    rules: DisclosureRules,
    derived: DerivedSketch | None = None,
) -> list[str]:
    """Why the owner must decide on a study that uses so many rows of this site."""
    rules = strictest([rules])
    if rows < rules.cohort_min:
        return [
            f"this site has {_spell_rows(rows)} in the study, fewer than its least cohort of "
            f"{rules.cohort_min}, so the totals may show its single people, or the figures of "
            "another site"
        ]
    findings = [
        f"the cohort narrows the analysed column {quoted(column)} to one value or a few"
        for column in counts.narrowed
    ]
    for counted in counts.rows:
        if counted.are_few(rules):
            findings.append(f"{counted.what} {_spell_rows(counted.count)}")
    if derived and not derived.is_whole:
        findings.append("the derived columns are too large or have too many levels to be checked")
    elif derived and not findings:
        for title in find_isolating(derived, rules.cell_min):
            findings.append(f"{title} sets apart fewer than {rules.cell_min} rows")
    named = list(dict.fromkeys(findings))[:FINDINGS_NAMED_MAX]
    return [f"at this site, {finding}, so the study may show single people" for finding in named]


def _spell_rows(count: int) -> str:
    return {0: "no row", 1: "only 1 row"}.get(count, f"only {count:,} rows")


class CohortCounter:
    """Applies a cohort to a table that comes in parts, and makes its `CohortCounts`.

    It counts only complete rows. The memory of used rows looks after the others.
    """

    def __init__(
        self, cohort: Cohort, cells: StudyCells, analysed: Collection[str], *, counts_gaps: bool
    ) -> None:
        """analysed: as the table spells them. counts_gaps: each has its own rows with a value."""
        self._cohort, self._cells = cohort, cells
        self._filled = dict.fromkeys(analysed if counts_gaps else (), 0)
        # A derived column can narrow itself and its sources, through the cohort or through gaps.
        narrowing = (*cohort.columns, *cohort.sources, *(own.name for own in cells.derived))
        tested = [name for name in map(self._own_name, narrowing) if name in analysed]
        self._in_cohort = {
            (self._own_name(shown), name): Counter[object]()
            for name in tested
            for shown in (name, *find_sources(cells.derived, [name]))
        }
        """The values of a column in the used rows that have a value in an analysed column."""
        self._in_table = {name: Counter[object]() for name, _ in self._in_cohort}
        self._in_unions: set[str] = set()
        """The columns that a part of `or` tests."""
        self._effects = Counter[tuple[int, str, bool]]()
        """Rows by the place of a part, the words for its effect, and whether it adds them."""
        self._alone = Counter[tuple[int, str]]()
        """The rows that a part would remove without the rest of the condition."""
        self._derived = Counter[tuple[int, str]]()
        """The rows that a step of a derived column sets apart."""
        self._listed: dict[tuple[int, str], Counter[object]] = {}
        """For each test with `in`, by its place and text: the rows of each of its values."""

    def select(self, rows: pa.Table, is_complete: RowFlags) -> RowFlags:
        """For each of these normalised rows, whether it is in the cohort."""
        is_selected = np.ones(len(rows), bool)
        if self._cohort.terms:
            whole = judge_condition(self._cohort, partial(self._cells.test, rows))
            is_selected = whole.holds()
            self._count_parts(whole, rows, is_complete)
        choosing = find_lineage(self._cells.derived, self._cohort.columns)
        for column in self._cells.derived:
            self._count_derived(column, rows, is_complete if column in choosing else is_selected)
        is_used = is_selected & is_complete
        for name in self._filled:
            self._filled[name] += int((rows[name].is_valid().to_numpy() & is_used).sum())
        for name in self._in_table:
            _count_first_values(self._in_table[name], rows[name])
        for (name, analysed), values in self._in_cohort.items():
            _count_first_values(values, rows[name].filter(is_used & have_values(rows, [analysed])))
        return is_selected

    def finish(self) -> CohortCounts:
        counted = [CountedRows(what, rows, adds) for (_, what, adds), rows in self._effects.items()]
        counted += [CountedRows(what, rows) for (_, what), rows in self._alone.items()]
        counted += [CountedRows(what, rows) for (_, what), rows in self._derived.items()]
        for (_, text), values in self._listed.items():
            counted.append(CountedRows(f"a value of [{text}] has", min(values.values(), default=0)))
        for name, rows in self._filled.items():
            counted.append(CountedRows(f"column {quoted(name)} has a value in", rows))
        narrowed = []
        for (name, _), values in self._in_cohort.items():
            if not 0 < len(values) <= FEW_VALUES:
                continue
            is_number = self._cells.kinds[name] == "number"
            is_measured = is_number and len(self._in_table[name]) > CODES_MAX
            if is_measured or (name in self._in_unions and len(values) == 1):
                narrowed.append(name)
            elif name in self._in_unions:
                what = f"a value of the analysed column {quoted(name)} is left with"
                counted.append(CountedRows(what, min(values.values())))
        return CohortCounts(tuple(counted), tuple(narrowed))

    def _count_parts(self, whole: JudgedCondition, rows: pa.Table, is_complete: RowFlags) -> None:
        for place, part in enumerate(whole.walk()):
            holds, is_counted = part.condition.holds(part.is_negated), part.decided & is_complete
            if part.widens:
                what = f"the condition [{part.text}] adds"
                self._effects[place, what, True] += int((holds & is_counted).sum())
                self._in_unions.update(map(self._own_name, Cohort(part.condition.terms).columns))
            else:
                what = f"the condition [{part.text}] removes"
                self._effects[place, what, False] += int((~holds & is_counted).sum())
                # Also by itself, because a part that is written twice leaves its copy no row.
                self._alone[place, what] += int((~holds & is_complete).sum())
            if len((test := part.condition.terms[-1]).values) > 1:
                matches = part.condition.holds() & is_complete
                values = self._listed.setdefault((place, part.text), Counter())
                _count_values(values, rows[self._own_name(test.column)].filter(matches))

    def _count_derived(self, column: DerivedColumn, rows: pa.Table, is_counted: RowFlags) -> None:
        """Also among the rows that it keeps out of the study, which its sketch does not have."""
        title = f"the derived column {quoted(column.name)}"
        for place, (part, cells, _) in enumerate(evaluate_parts(column.expression, rows)):
            if part.operator in CONDITIONS:
                truths = np.asarray(cells)[is_counted]
                subject = f"[{spell_expression(part)}] in {title}"
                self._derived[place, f"{subject} holds for"] += int((truths == 1).sum())
                self._derived[place, f"{subject} fails for"] += int((truths == 0).sum())
        has_sources = have_values(rows, find_sources(self._cells.derived, [column.name]))
        is_emptied = has_sources & ~have_values(rows, [column.name]) & is_counted
        self._derived[0, f"{title} makes a gap in"] += int(is_emptied.sum())

    def _own_name(self, column: str) -> str:
        return match_column(column, self._cells.kinds)


def _count_values(counts: Counter[object], column: pa.ChunkedArray) -> None:
    for entry in pc.value_counts(column.drop_null()).to_pylist():
        counts[entry["values"]] += entry["counts"]


def _count_first_values(counts: Counter[object], column: pa.ChunkedArray) -> None:
    """It stops once the values are known to be many."""
    if len(counts) <= CODES_MAX:
        first = pc.unique(column.drop_null())[: CODES_MAX + 1]
        _count_values(counts, column.filter(pc.is_in(column, first)))
