"""The part of a survival report that shows the Cox model."""

from typing import Any

from compute.studies.reports.blocks import ReportBlock
from compute.studies.reports.coefficients import present_coefficients
from compute.studies.result import StudyResult


def present_cox(settings: Any, result: StudyResult) -> tuple[list[ReportBlock], str]:
    if "coefficients" not in result.tables:
        return [], ""
    return present_coefficients(result, "Hazard ratio"), "The Cox model is stratified by site."
