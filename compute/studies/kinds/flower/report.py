"""The report of a Flower app: its metrics by round, who was absent, and the arrays."""

import base64
import json
from collections.abc import Sequence
from itertools import groupby
from typing import Any, Final

import safetensors.numpy

from compute.flower.hosted.records import unpack_arrays
from compute.studies.kinds.flower.plan import FlowerSettingsV3
from compute.studies.kinds.flower.settings import FlowerSettings
from compute.studies.reports import blocks
from compute.studies.reports.blocks import LinePlot, PlotLine, StudyReport, TextTable, show_figure
from compute.studies.result import ResultTable, StudyResult
from compute.studies.rounds.parcels import WEIGHTS_FILE

__all__ = ["WEIGHTS_FILE", "present"]

COLUMNS_MAX: Final = 6
ROWS_MAX: Final = 25
SPANS_MAX: Final = 12
_FEWER: Final = (
    "A figure with * lacks a site, so it does not compare with the others, here or in the plots. "
    "A site evaluates a round at the start of the next one, so its absence there also shows in the "
    "evaluation of the round before."
)
_ENFORCED: Final = (
    ". Weights, metrics and counts are as the app reported them. Only the least cohort was "
    "enforced on them."
)


def present(settings: FlowerSettings | FlowerSettingsV3, result: StudyResult) -> StudyReport:
    if isinstance(settings, FlowerSettings):
        return _present_v2(settings, result)
    parts = _show_metrics(result, _choose_rounds(settings.rounds), settings.rounds)
    if "absences" in result.tables:
        parts.append(_show_absences(result.tables["absences"], settings.rounds))
    shapes = [tuple(map(str, row)) for row in result.tables["arrays"].rows]
    parts.append(_show_arrays(shapes))
    options = ", ".join(f"{name} {it:g}" for name, it in json.loads(settings.optimizer).items())
    strategy = settings.strategy + (f" ({options})" if options else "")
    if settings.subclass:
        strategy += f", and the configs of its subclass {settings.subclass}"
    start = f". {settings.replaced:,} of the start arrays came from an earlier model"
    methods = f"{_say_run(settings)} {strategy}{start if settings.replaced else ''}{_ENFORCED}"
    return StudyReport(f"Flower app {settings.app[:12]}", parts, methods)


def _present_v2(settings: FlowerSettings, result: StudyResult) -> StudyReport:
    """In versions 1 and 2, the result has the weights."""
    parts = _show_metrics(result, range(1, settings.rounds + 1), settings.rounds)
    arrays = unpack_arrays(base64.b64decode(result.documents["weights"]))
    shapes = [(name, str(array.dtype), str(array.shape)) for name, array in arrays.items()]
    parts.append(_show_arrays(shapes))
    momentum = f" and a server momentum of {settings.momentum_ppm / 1e6:g}"
    strategy = f"{settings.strategy}{momentum if settings.momentum_ppm else ''}"
    methods = f"{_say_run(settings)} {strategy}{_ENFORCED}"
    files = {WEIGHTS_FILE: bytes(safetensors.numpy.save(dict(arrays)))}
    return StudyReport(f"Flower app {settings.app[:12]}", parts, methods, files=files)


def _say_run(settings: FlowerSettings | FlowerSettingsV3) -> str:
    return (
        f"The sites ran the Flower app with the hash {settings.app}, and the run config "
        f"{settings.run_config} beside its own, for {settings.rounds} rounds with"
    )


def _choose_rounds(rounds: int) -> list[int]:
    """Choose the first round, the last, and round numbers between them."""
    step = next(step for step in (1, 2, 5, 10, 20, 50, 100) if rounds <= step * ROWS_MAX)
    return sorted({1, *range(step, rounds, step), rounds})


def _show_metrics(
    result: StudyResult, numbers: Sequence[int], rounds: int
) -> list[blocks.ReportBlock]:
    series: dict[tuple[Any, Any], dict[Any, Any]] = {}
    marks: dict[tuple[Any, Any], str] = {}
    for number, phase, name, value, examples in result.tables["metrics"].rows:
        series.setdefault((phase, name), {})[number] = value
        marks[phase, number] = " *" if examples is None else ""
    # The values of a list come last, so that they do not crowd out the others.
    shown = sorted(series, key=lambda key: key[1].endswith("]"))[:COLUMNS_MAX]
    head = ("Round", *(f"{phase}: {name}" for phase, name in shown))
    rows = []
    for number in numbers:
        figures = (show_figure(series[key].get(number), 4) for key in shown)
        marked = (
            text + marks.get((key[0], number), "") for text, key in zip(figures, shown, strict=True)
        )
        rows.append((str(number), *marked))
    note = "Means over the sites, weighted by their examples. metrics.csv has all metrics."
    if len(numbers) < rounds:
        note += " It also has the other rounds."
    if any(marks.values()):
        note += f" {_FEWER}"
    parts: list[blocks.ReportBlock] = [TextTable("Metrics", head, rows, note)] if shown else []
    for title, key in zip(head[1:], shown, strict=True):
        if points := [point for point in series[key].items() if point[1] is not None]:
            parts.append(LinePlot(title, "Round", key[1], [PlotLine(key[0], points)], False, True))
    return parts


def _show_absences(absences: ResultTable, rounds: int) -> TextTable:
    missed: dict[str, list[int]] = {}
    for number, site in absences.rows:
        missed.setdefault(str(site), []).append(int(number or 0))
    rows = [(site, f"{len(it):,} of {rounds:,}", _list_spans(it)) for site, it in missed.items()]
    note = "All other sites were in every round. absences.csv has each absence."
    return TextTable("Absences", ("Site", "Rounds missed", "Which"), rows, note)


def _list_spans(numbers: Sequence[int]) -> str:
    spans = []
    for _, run in groupby(enumerate(numbers), lambda pair: pair[1] - pair[0]):
        first, *others = (number for _, number in run)
        spans.append(f"{first} to {others[-1]}" if others else str(first))
    return ", ".join(spans[:SPANS_MAX]) + (", …" if spans[SPANS_MAX:] else "")


def _show_arrays(shapes: Sequence[Sequence[str]]) -> TextTable:
    return TextTable(WEIGHTS_FILE, ("Array", "Type", "Shape"), shapes, is_printed=False)
