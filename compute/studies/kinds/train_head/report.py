"""The report of a head on a frozen encoder, which is also its model card."""

from typing import Final

from compute.studies.kinds.train_head.settings import HeadSettings
from compute.studies.reports import train
from compute.studies.reports.blocks import StudyReport
from compute.studies.reports.table_model import report_model
from compute.studies.result import StudyResult
from compute.studies.training import left_out
from compute.studies.training.outcome import unpack_outcome

_OPTIMISM: Final = "The same rows chose the penalty, so expect a little less on new rows."
_SUMS: Final = (
    "Each site saw the exact totals of all sites at every step: counts of the classes, sums of "
    "embeddings for the fit, and counts of scores. The sums of a class that only one site has are "
    "that site's. They can show whether a known image or text was used, and for a small class what "
    "it looks like. All sites but one can together work out that site's sums. A submitter that is "
    "no site got only this result, and validators saw no total."
)


def present(settings: HeadSettings, result: StudyResult) -> StudyReport:
    model = unpack_outcome(result)
    leaves_site_out = left_out.is_asked(settings)
    caveat = train.qualify_scores(result, _OPTIMISM, may_leave_out=not leaves_site_out)
    blocks = [
        *train.describe_outcome(model, result, caveat),
        train.describe_seen([_SUMS], leaves_site_out),
        *train.plot_tuning([("linear", *row) for row in result.tables["tuning"].rows]),
    ]
    methods = (
        f"Each site embedded {settings.encoder}, which stayed frozen. The head is a linear model "
        "with a ridge penalty, fitted from sums. Copies that a site found among its rows were held "
        f"back together. {train.describe_holding(settings.training, model, result)}"
    )
    return report_model(f"A joint model that predicts {settings.label}", model, blocks, methods)
