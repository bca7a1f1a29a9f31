"""The report of a training, which is also its model card."""

from dataclasses import replace
from typing import Final

from compute.studies.reports.blocks import (
    StudyReport,
)
from compute.studies.reports.predictors import describe_missing
from compute.studies.reports.table_model import report_model
from compute.studies.reports.train import (
    compare_sites,
    describe_holding,
    describe_outcome,
    describe_seen,
    plot_tuning,
    qualify_scores,
)
from compute.studies.result import StudyResult
from compute.studies.training import left_out
from compute.studies.training.outcome import unpack_outcome
from compute.studies.training.settings import TrainSettings

_OPTIMISM: Final = (
    "The same rows chose the number of trees, the penalty and the model, so expect a little less "
    "on new rows."
)
_SUMS: Final = (
    "Each site saw the exact totals of all sites at every step: counts of categories and of ranges "
    "of numbers, sums for the fit, and counts of scores. A total that only one row fills is that "
    "row's, so a site that knows a person's other columns can often read the label. All sites but "
    "one can together work out that site's sums. A submitter that is no site got only this result, "
    "and validators saw no total."
)
_HISTOGRAMS: Final = (
    "Trees were grown, with the consent of all sites. Their exact histograms show single rows: a "
    "site that knows a person's other columns can often read that person's label from them. So can "
    "whoever has the study's key and its steps."
)
_AGREED: Final = "On the own held-back rows of the sites that agree to this, and have enough rows."


def present(settings: TrainSettings, result: StudyResult) -> StudyReport:
    model = unpack_outcome(result)
    tables = {name: table for name, table in result.tables.items() if name != "sites"}
    fitted = [str(row[0]) for row in tables["candidates"].rows]
    leaves_site_out = left_out.is_asked(settings)
    caveat = qualify_scores(result, _OPTIMISM, may_leave_out=not leaves_site_out)
    blocks = [*describe_outcome(model, replace(result, tables=tables), caveat)]
    if "sites" in result.tables:
        place = 3 if "left_out" in tables else 2
        blocks.insert(place, compare_sites(result.tables["sites"], _AGREED))
    seen = [_SUMS, _HISTOGRAMS] if "trees" in fitted else [_SUMS]
    blocks += [describe_seen(seen, leaves_site_out), *plot_tuning(tables["tuning"].rows)]
    blocks += describe_missing(result)
    holding = describe_holding(settings, model, result)
    methods = f"Features, bins and categories came from sums. {holding}"
    title = f"A joint model that predicts {settings.label}"
    return report_model(title, model, blocks, methods, tables.get("importances"))
