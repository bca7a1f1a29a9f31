"""The report of a validation."""

from compute.studies.reports.blocks import (
    StudyReport,
)
from compute.studies.reports.score import describe_scoring, score_blocks
from compute.studies.result import StudyResult
from compute.studies.scoring.questions import ScoreSettings
from p2p_aios.codec.cid import format_cid


def present(settings: ScoreSettings, result: StudyResult) -> StudyReport:
    methods = (
        f"The model with the weights {format_cid(settings.model.weights)} was applied to all rows "
        f"with a label. {describe_scoring(settings, result)}"
    )
    title = f"Validation of a model for {settings.label}"
    return StudyReport(title, list(score_blocks(settings, result)), methods)
