"""The columns p and SMD of the cohort table, with their note and their methods."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from compute.studies.descriptive.significance import EXPECTED_MIN
from compute.studies.kinds.describe.comparisons import BINNED, HIDDEN, SPARSE
from compute.studies.kinds.describe.summaries import ALL, OTHER
from compute.studies.reports.blocks import NO_FIGURE, show_p
from compute.studies.result import StudyResult

OF_COUNTS: Final = ("chi_squared", "fisher")
OF_MEANS: Final = ("welch", "anova")
OF_RANKS: Final = ("mann_whitney", "kruskal_wallis")
_NAMES: Final = {
    "chi_squared": "Pearson's χ² test for categories (with Yates's correction in 2 × 2 tables)",
    "fisher": f"Fisher's exact test for categories with an expected count below {EXPECTED_MIN}",
    "welch": "Welch's t test for two means",
    "anova": "one-way ANOVA for three or more means",
    "mann_whitney": "the Mann–Whitney test for the ranks of two groups",
    "kruskal_wallis": "the Kruskal–Wallis test for the ranks of three or more groups",
}
_FOOTNOTES: Final = {
    "†": "Fisher's exact test.",
    "‡": (
        "Unreliable: expected counts are small, but the table is too large for Fisher's test. "
        "Merge levels, or name a score in --numeric for its mean."
    ),
    "¶": "Approximate, because very close values count as ties.",
    "§": "Without the groups that have no values.",
}


class ComparisonCells:
    """Gives each line its cells, and then explains just those tests that the lines have."""

    def __init__(self, result: StudyResult) -> None:
        groups = [name for name, _ in result.tables["groups"].rows]
        self._tests: Sequence[Mapping[str, Any]] = result.tables["tests"].records()
        self._has_other = OTHER in groups
        self._groups = len(set(groups) - {ALL, OTHER})
        self._shown: list[Mapping[str, Any]] = []

    def take(self, column: str, tests: Sequence[str]) -> list[str]:
        """Show p and SMD of the column's first test that is among `tests`."""
        if not tests:
            return ["", ""]
        own = (row for row in self._tests if row["column"] == column and row["test"] in tests)
        row = next(own, {"p_value": None, "smd": None})
        p = NO_FIGURE
        if row["p_value"] is not None:
            self._shown.append(row)
            # A blank would let the page break the narrow cell.
            p = show_p(row["p_value"]).replace(" ", "") + self._marks(row)
        if tests == OF_RANKS:
            return [p, ""]
        return [p, NO_FIGURE if row["smd"] is None else f"{row['smd']:.3f}"]

    def note(self) -> str:
        sentences = [f"p is from {self._name_tests()}."] if self._shown else []
        if self._has_ranks():
            sentences.append("Rank tests stand beside the medians.")
        marks = "".join(map(self._marks, self._shown))
        sentences += [f"{mark}{text}" for mark, text in _FOOTNOTES.items() if mark in marks]
        sentences.append(f"SMD is the absolute standardised mean difference{self._averaged()}.")
        if self._has_other:
            sentences.append(f"The group {OTHER} is not compared.")
        if any(row["note"] == HIDDEN for row in self._tests):
            sentences.append("A test is hidden if it could show a hidden figure.")
        return " ".join(sentences)

    def methods(self) -> str:
        if not self._shown:
            return "No test between the groups could be given."
        sentences = [f"Groups were compared by {self._name_tests()}."]
        notes = {row["note"] for row in self._shown}
        if SPARSE in notes:
            sentences.append("Tables too large for Fisher's exact test kept the χ² test.")
        if self._has_ranks():
            sentences.append(
                "Rank tests were asymptotic, and corrected for ties and, with two groups, for "
                "continuity."
            )
        if BINNED in notes:
            sentences.append("Measurements were ranked in narrow bins, whose values count as ties.")
        if self._has_other:
            sentences.append(f"The group {OTHER} was not compared.")
        sentences.append(
            "Tests were two-sided, left out missing values, and were not adjusted for site or for "
            "multiple comparisons. Standardised mean differences (SMD) are absolute values as "
            f"defined by Yang and Dalton (2012){self._averaged()}."
        )
        return " ".join(sentences)

    def _marks(self, row: Mapping[str, Any]) -> str:
        applies = {
            "§": row["groups"] < self._groups,
            "†": row["test"] == "fisher",
            "‡": row["note"] == SPARSE,
            "¶": row["note"] == BINNED,
        }
        return "".join(mark for mark in applies if applies[mark])

    def _name_tests(self) -> str:
        used = {row["test"] for row in self._shown}
        *first, last = (name for test, name in _NAMES.items() if test in used)
        return f"{', '.join(first)}, and {last}" if first else last

    def _has_ranks(self) -> bool:
        return any(row["test"] in OF_RANKS for row in self._shown)

    def _averaged(self) -> str:
        return ", averaged over all pairs of groups" if self._groups > 2 else ""
