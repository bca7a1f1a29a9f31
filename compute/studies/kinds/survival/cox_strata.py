"""The strata of a Cox model within each site, written as `strata(x)` among its terms."""

import re
from dataclasses import dataclass
from math import prod
from typing import Final

import numpy as np

from compute.exact.quantize import Int64s
from compute.studies.algorithm import Asking, StudyFacts, together
from compute.studies.descriptive.levels import LEVEL_STEPS_MAX
from compute.studies.regression.categories import find_categories
from compute.studies.regression.design import CountCrossing, check_counts
from compute.studies.regression.terms import WITH_REFERENCE, Factor
from compute.studies.rows import RowChunk, distinct_columns
from p2p_aios.errors import Invalid

STRATA_MAX: Final = 1000
STRATA_STEPS_MAX: Final = LEVEL_STEPS_MAX + 1
_QUOTED: Final = r"""`[^`]*`|'[^']*'|"[^"]*\""""
_NAME: Final = r"""`[^`]+`|[^\s~+\-*:()`'",=/^|<>]+"""
_STRATA: Final = re.compile(rf"\s*strata\s*\(\s*((?:{_NAME})(?:\s*,\s*(?:{_NAME}))*)\s*\)\s*")


@dataclass(frozen=True, slots=True)
class CoxStrata:
    TAG = "CoxStrata"

    levels: tuple[tuple[str, tuple[str, ...]], ...] = ()
    """Each column with its levels. Each of their combinations is a stratum."""

    @property
    def count(self) -> int:
        return prod(len(names) for _, names in self.levels)

    def of(self, chunk: RowChunk) -> Int64s:
        """Number the stratum of each row."""
        strata = np.zeros(len(chunk), np.int64)
        for column, names in self.levels:
            strata = strata * len(names) + chunk.codes(column, names).clip(0)
        return strata


def split_strata(text: str) -> tuple[str, tuple[str, ...]]:
    """Take `strata(x)` and `strata(x, y)` out of terms. Returns the rest, and these columns.

    Raises Invalid(`formula_malformed`).
    """
    terms, columns = [], list[str]()
    for summand in _split_sum(text):
        if match := _STRATA.fullmatch(summand):
            columns += (name.strip("`") for name in re.findall(_NAME, match[1]))
        elif re.search(r"(?<![\w.])strata\s*\(", re.sub(_QUOTED, "", summand)):
            raise Invalid(
                "formula_malformed",
                "strata() takes names of columns and is a term of its own, as in "
                "age + strata(sex, stage); make bands of a number with --derive",
            )
        else:
            terms.append(summand)
    return "+".join(terms).strip(), distinct_columns(columns)


def _split_sum(text: str) -> list[str]:
    """Split at each plus sign outside brackets and quotes."""
    summands, depth = [""], 0
    for token in re.findall(rf"(?s){_QUOTED}|.", text):
        depth += {"(": 1, ")": -1}.get(token, 0)
        if token == "+" and not depth:
            summands.append("")
        else:
            summands[-1] += token
    return summands


def find_strata(columns: tuple[str, ...], study: StudyFacts) -> Asking[CoxStrata]:
    """Find the levels, under the rules for the cells of an interaction.

    Raises Invalid: `model_disclosive`, `study_column_unfit`, `study_too_large`.
    """
    # In this form, nothing warns about the choice of a reference, which strata do not have.
    factors = [Factor(column, WITH_REFERENCE[0]) for column in columns]
    levels = yield from together(*(find_categories(factor, study) for factor in factors))
    if prod(map(len, levels)) > STRATA_MAX:
        why = f"strata() has more than {STRATA_MAX} combinations of levels; use fewer columns"
        raise Invalid("study_too_large", why)
    if len(columns) > 1:
        total = yield CountCrossing(tuple(zip(factors, levels, strict=True)), ())
        check_counts(total[::2], f"strata({', '.join(columns)})", study)
    return CoxStrata(tuple(zip(columns, levels, strict=True)))
