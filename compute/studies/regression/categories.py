"""The levels of a categorical term: whether a model may have them, and which is the reference."""

import re
from dataclasses import dataclass
from typing import Final

import numpy as np

from compute.studies.algorithm import Asking, StudyFacts
from compute.studies.cohort import spell_column
from compute.studies.descriptive.levels import (
    find_levels,
    given_order,
    levels_allowed,
    order_levels,
    refuse_merged,
)
from compute.studies.outcomes import known_positive
from compute.studies.quality.accepting import WARNING_VERSION_MAX
from compute.studies.quality.zeros import compare_zeros
from compute.studies.regression.terms import PLAIN, WITH_REFERENCE, Factor
from compute.studies.result import in_quotes
from compute.studies.ring import SumLayout
from compute.studies.rows import RowChunk, SiteRows, match_column
from compute.studies.spelling import level_key
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import listed, quoted

_AMOUNT: Final = re.compile(r"-?(0|[1-9][0-9]*)([.,][0-9]+)*")
"""With a leading zero, digits are a code."""
_CODES_MAX: Final = 10
"""More numbers than these among the levels of a text look like a measurement."""


def find_categories(factor: Factor, study: StudyFacts) -> Asking[tuple[str, ...]]:
    """Find a factor's levels. Unless it names a reference, that is the first of them.

    Raises Invalid: `model_disclosive`, `study_column_unfit`, `sites_differ`.
    """
    column, may_be_number = factor.column, study.version > 1 and factor.form == PLAIN
    refuse_merged(column, study)
    levels = yield from find_levels(column, study)
    if may_be_number and (levels.has_too_many or levels.rare):
        yield from _refuse_numbers(column, study)
    if levels.has_too_many:
        raise Invalid(
            "model_disclosive",
            f"column {quoted(column)} has more than the {levels_allowed(study)} levels "
            "that the sites allow; merge some, or leave it out",
        )
    if levels.rare:
        common = f": {listed(levels.names)}" if levels.names else ""
        raise Invalid(
            "model_disclosive",
            f"column {quoted(column)} has a level with fewer than "
            f"{study.rules.cell_min} rows, or with too long a name; leave it out of the model, "
            f"merge its levels, or select the common ones with --where{common}",
        )
    if "number" in study.kinds.get(match_column(column, study.kinds), ()):
        yield from compare_zeros(column, levels.names, "name it with --text", study)
    if given_order(column, study):
        return order_levels(levels, column, study).names
    if may_be_number and sum(map(_is_amount, levels.names)) > _CODES_MAX:
        if study.version > WARNING_VERSION_MAX:
            raise Invalid(
                "study_column_unfit",
                f"column {quoted(column)} has many numbers, but also cells that are no numbers; "
                "for one slope, the sites must name these with --recode or --missing, and for a "
                f"category of each number, write factor({spell_column(column)})",
            )
        study.warnings.append(
            f"Column {in_quotes(column)} has cells that are no numbers, so each of its numbers is "
            "a category. For one slope, the sites must replace those cells (--recode, --missing)."
        )
    if study.version == 1 or factor.form in WITH_REFERENCE:
        return levels.names
    if levels.is_coded and not known_positive(levels.names):
        return levels.names
    return _put_reference_first(column, levels.names, study)


def _put_reference_first(column: str, names: tuple[str, ...], study: StudyFacts) -> tuple[str, ...]:
    if event := known_positive(names):
        return names[::-1] if event == names[0] else names
    if min(names) != names[0] == min(names, key=level_key):
        study.warnings.append(
            f"The reference of column {in_quotes(column)} is {in_quotes(names[0])}, but programs "
            f"that sort capitals first take {in_quotes(min(names))}. To choose, write the term as "
            f"C({column}, Treatment({in_quotes(min(names))}))."
        )
    return names


def _refuse_numbers(column: str, study: StudyFacts) -> Asking[None]:
    """Name the true cause if a cell such as `>80` has made a column of numbers text."""
    (sites,) = yield FlagMostlyNumbers(column)
    if 2 * sites > len(study.sites) - study.empty_sites:
        raise Invalid(
            "study_column_unfit",
            f"column {quoted(column)} has mostly numbers, but also cells that are no numbers; "
            "the sites must correct these, or name them with --recode or --missing",
        )


def _is_amount(label: str) -> bool:
    return _AMOUNT.fullmatch(label) is not None


@dataclass(frozen=True, slots=True)
class FlagMostlyNumbers:
    """Whether most of a site's cells are numbers. The count of the others could be small."""

    TAG = "FlagMostlyNumbers"

    column: str

    @property
    def layout(self) -> SumLayout:
        return ((1, 8),)

    def measure(self, rows: SiteRows) -> list[int]:
        return [2 * rows.add(self._count)[0] > rows.count]

    def _count(self, chunk: RowChunk) -> list[int]:
        places, labels = chunk.labels(self.column)
        return [np.array([*map(_is_amount, labels)], bool)[places].sum()]
