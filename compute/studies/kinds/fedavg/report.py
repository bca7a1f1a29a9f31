"""The report of a neural network, which is also its model card."""

from collections.abc import Iterator
from typing import Any, Final

from compute.studies.kinds.fedavg.settings import NetworkSettings
from compute.studies.reports.blocks import (
    LinePlot,
    PlotLine,
    ReportBlock,
    ReportText,
    StudyReport,
    TextTable,
    show_figure,
)
from compute.studies.reports.score import describe_scoring, metric_title
from compute.studies.reports.table_model import report_model
from compute.studies.reports.train import SEEN, describe_outcome, qualify_scores
from compute.studies.result import StudyResult
from compute.studies.training.outcome import unpack_outcome
from compute.studies.training.scores import score_settings

_OPTIMISM: Final = "The same rows chose the round, so expect a little less on new rows."
_SEEN: Final = (
    "Each site saw the exact totals of all sites at every step: counts for the features and the "
    "scores, and in each round the average of the sites' updates. All have consented to that. "
    "Such an average can show single rows, labels included, above all where few rows have a value "
    "or a word. So can the study's key with its steps. All sites but one can together work out "
    "that site's update. A submitter that is no site got only this result, and validators saw no "
    "total.",
    "The model has no ε. A network can remember rows, and show them to whoever has it.",
)


def present(settings: NetworkSettings, result: StudyResult) -> StudyReport:
    model = unpack_outcome(result)
    blocks = [*describe_outcome(model, result, qualify_scores(result, _OPTIMISM))]
    blocks += [*_show_rounds(result), ReportText(SEEN, _SEEN)]
    momentum = result.facts["server_momentum"]
    methods = (
        "The network was trained by federated averaging (FedAvg), with each site weighted by its "
        f"rows{f', and a server momentum of {momentum:g}' if momentum else ''}. Held back: "
        f"{result.facts['held_back']}, with the seed {settings.seed}. The saved model has not "
        "learned from these rows, and is that of the round with the least loss on them. "
        f"{describe_scoring(score_settings(model.features), result)} "
        "A dash is hidden, or not defined."
    )
    return report_model(f"A joint network that predicts {settings.label}", model, blocks, methods)


def _show_rounds(result: StudyResult) -> Iterator[ReportBlock]:
    table, title = result.tables["rounds"], "Loss on held-back rows, by round"
    points: list[Any] = [*map(tuple, table.rows)]
    if not points:
        return
    name, kept = table.columns[1], result.facts["kept_round"]
    lines = [PlotLine("the network", points)]
    for metric, *_, baseline in result.tables["metrics"].rows:
        if metric == name and baseline is not None:
            ends = [(points[end][0], float(baseline)) for end in (0, -1)]
            lines.append(PlotLine("a constant", ends))
    if len(points) > 1:
        yield LinePlot(title, "round", metric_title(name), lines)
    rows = [(str(n), show_figure(loss, 4), "kept" if n == kept else "") for n, loss in points]
    yield TextTable("Rounds", ("round", metric_title(name), ""), rows, is_printed=False)
