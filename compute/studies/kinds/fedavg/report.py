"""The report of a neural network, which is also its model card."""

from collections.abc import Iterator
from typing import Any, Final

from compute.studies.kinds.fedavg.settings import SCAFFOLD, NetworkSettings, NetworkSettingsV4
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
from compute.studies.result import ResultTable, StudyResult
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
_SEEN_IN_ROUNDS: Final = (
    "Each site saw the exact totals at every step: counts for the features and the scores, and in "
    "each round the average of the sites' updates and their loss. All have consented to that. Such "
    "an average can show single rows, labels included, above all where few rows have a value or a "
    "word. All sites of a round but one can together work out that site's update. A submitter that "
    "is no site got only this result, and during the run the losses. Nodes added masked updates; "
    "they and the validators saw no total.",
    _SEEN[1],
)
_SEEN_OF_ABSENT: Final = (
    "From a round with a site and one without it, the other sites could estimate its update, and "
    "work out its number of rows. All have consented to that, too."
)
_ABSENT: Final = (
    "The average of these rounds is without the site. A round has a loss, and could be kept, only "
    "if all sites were there to evaluate it in the next one."
)
_LISTED_MAX: Final = 20


def present(settings: NetworkSettings, result: StudyResult) -> StudyReport:
    model = unpack_outcome(result)
    blocks = [*describe_outcome(model, result, qualify_scores(result, _OPTIMISM))]
    blocks += _show_rounds(result)
    if absences := result.tables.get("absences"):
        blocks += [_show_absences(absences), ReportText(SEEN, (*_SEEN_IN_ROUNDS, _SEEN_OF_ABSENT))]
    else:
        has_rounds = isinstance(settings, NetworkSettingsV4)
        blocks.append(ReportText(SEEN, _SEEN_IN_ROUNDS if has_rounds else _SEEN))
    saved = (
        ". The saved model has not learned from these rows, and is that of the round with the "
        "least loss on them."
    )
    if isinstance(settings, NetworkSettingsV4) and settings.start_bytes:
        saved = (
            ". The submitter chose the first weights, and nobody has checked what they had "
            "learned. The rounds did not learn from the held-back rows. The saved model is that of "
            "the round with the least loss on them."
        )
    methods = (
        f"{_describe_training(result)}. Held back: {result.facts['held_back']}, with the seed "
        f"{settings.seed}{saved} "
        f"{describe_scoring(score_settings(model.features), result)} "
        "A dash is hidden, or not defined."
    )
    return report_model(f"A joint network that predicts {settings.label}", model, blocks, methods)


def _describe_training(result: StudyResult) -> str:
    momentum = result.facts["server_momentum"]
    if result.facts["optimizer"] != SCAFFOLD:
        return (
            "The network was trained by federated averaging (FedAvg), with each site weighted by "
            f"its rows{f', and a server momentum of {momentum:g}' if momentum else ''}"
        )
    joint = f", and the average had a Nesterov momentum of {momentum:g}" if momentum else ""
    return (
        "The network was trained by federated averaging with control variates (SCAFFOLD). In a "
        f"round, each site took {result.facts['local_steps']:,} steps of SGD, with the corrected "
        f"gradient clipped to a norm of 1. Each site was weighted by its rows{joint}"
    )


def _show_absences(absences: ResultTable) -> TextTable:
    missed: dict[str, list[str]] = {}
    for number, site in absences.rows:
        missed.setdefault(str(site), []).append(str(number))
    rows = []
    for site, numbers in missed.items():
        more = ", … (see absences.csv)" if len(numbers) > _LISTED_MAX else ""
        rows.append((site, f"{len(numbers):,}", ", ".join(numbers[:_LISTED_MAX]) + more))
    return TextTable("Absent sites", ("site", "rounds missed", "which"), rows, _ABSENT)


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
