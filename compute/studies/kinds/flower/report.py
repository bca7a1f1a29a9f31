"""The report of a Flower app: its metrics by round. The weights become a safetensors file."""

import base64
from typing import Any, Final

import safetensors.numpy

from compute.flower.host import unpack_arrays
from compute.studies.kinds.flower.settings import FlowerSettings
from compute.studies.reports import blocks
from compute.studies.reports.blocks import LinePlot, PlotLine, StudyReport, TextTable, show_figure
from compute.studies.result import StudyResult

WEIGHTS_FILE: Final = "model.safetensors"
COLUMNS_MAX: Final = 6


def present(settings: FlowerSettings, result: StudyResult) -> StudyReport:
    series: dict[tuple[Any, Any], dict[Any, Any]] = {}
    for number, phase, name, value, _ in result.tables["metrics"].rows:
        series.setdefault((phase, name), {})[number] = value
    # The values of a list come last, so that they do not crowd out the others.
    shown = sorted(series, key=lambda key: key[1].endswith("]"))[:COLUMNS_MAX]
    head = ("Round", *(f"{phase}: {name}" for phase, name in shown))
    rows = [
        (str(number), *(show_figure(series[key].get(number), 4) for key in shown))
        for number in range(1, settings.rounds + 1)
    ]
    note = "Means over the sites, weighted by their examples. metrics.csv has all metrics."
    parts: list[blocks.ReportBlock] = [TextTable("Metrics", head, rows, note)] if shown else []
    for title, key in zip(head[1:], shown, strict=True):
        if points := [point for point in series[key].items() if point[1] is not None]:
            parts.append(LinePlot(title, "Round", key[1], [PlotLine(key[0], points)], False, True))
    arrays = unpack_arrays(base64.b64decode(result.documents["weights"]))
    shapes = [(name, str(array.dtype), str(array.shape)) for name, array in arrays.items()]
    parts.append(TextTable(WEIGHTS_FILE, ("Array", "Type", "Shape"), shapes, is_printed=False))
    momentum = f" and a server momentum of {settings.momentum_ppm / 1e6:g}"
    methods = (
        f"The sites ran the Flower app with the hash {settings.app}, and the run config "
        f"{settings.run_config} beside its own, for {settings.rounds} rounds with "
        f"{settings.strategy}{momentum if settings.momentum_ppm else ''}. Weights, metrics and "
        "counts are as the app reported them. Only the least cohort was enforced on them."
    )
    files = {WEIGHTS_FILE: bytes(safetensors.numpy.save(dict(arrays)))}
    return StudyReport(f"Flower app {settings.app[:12]}", parts, methods, files=files)
