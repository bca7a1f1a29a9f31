"""The report of a training with differential privacy, which is also its model card."""

from typing import Final

from compute.studies.reports.blocks import ReportText, StudyReport
from compute.studies.reports.table_model import report_model
from compute.studies.reports.train import SEEN, STATED, describe_outcome
from compute.studies.result import StudyResult
from compute.studies.training.outcome import unpack_outcome

_SEEN: Final = (
    "Each site saw the noisy totals of all sites at every step. The ε covers these totals, and so "
    "the model and its scores, as long as the noise of all sites but {} stays secret. Further "
    "studies of the same rows add to it. Nobody can check that a site has added its noise."
)
_METHODS: Final = (
    "Ranges and categories came from a declared schema or from public rows. A linear model was "
    "fitted to noisy sums, whose number and sensitivities were fixed beforehand. A fifth of the "
    "rows was held back for the scores, so the model was not fitted to them. The baseline is a "
    "constant prediction."
)


def present(_: object, result: StudyResult) -> StudyReport:
    model = unpack_outcome(result)
    caveat = f"{STATED} They are noisy, and the same rows chose between the fit and its start."
    seen = ReportText(SEEN, [_SEEN.format(result.facts["colluders"])])
    blocks = [*describe_outcome(model, result, caveat), seen]
    title = f"A private joint model that predicts {model.features.label.name}"
    return report_model(title, model, blocks, _METHODS)
