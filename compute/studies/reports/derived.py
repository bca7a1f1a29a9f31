"""The definitions of a study's derived columns, at the end of its report."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from compute.studies.derived.expression import DerivedColumn
from compute.studies.derived.wording import describe_derived, spell_derived
from compute.studies.reports.blocks import ReportText, StudyReport

_NOT_IN_MODEL: Final = (
    "The model does not calculate these columns. A table for “aios model predict” must have those "
    "that are its inputs, made in the same way. For “aios study score”, give them with --derive:"
)


def add_derived(report: StudyReport, derived: Sequence[DerivedColumn]) -> StudyReport:
    if not derived:
        return report
    paragraphs = [f"{describe_derived(column)}." for column in derived]
    if report.card_metadata:
        paragraphs += [_NOT_IN_MODEL, *map(spell_derived, derived)]
    return replace(report, blocks=[*report.blocks, ReportText("Derived columns", paragraphs)])
