"""The plots of a report as SVG files, each with its legend, for a manuscript."""

import re
from collections.abc import Iterable
from html import escape
from typing import Final

from compute.studies.reports.blocks import (
    BarPlot,
    LinePlot,
    ReportBlock,
    ReportPlot,
    ReportText,
    TextTable,
)
from compute.studies.reports.page import write_picture
from compute.studies.reports.plots import COLOURS
from p2p_aios.errors import require
from p2p_aios.system import terminal

_NAME_MAX: Final = 60
_KEY_HEIGHT: Final = 18


def write_pictures(blocks: Iterable[ReportBlock]) -> dict[str, str]:
    """Name each file after the title of its plot, and number those that would share a name."""
    files: dict[str, str] = {}
    for block in blocks:
        if isinstance(block, TextTable | ReportText):
            continue
        stem = name_picture(block)
        name, number = f"{stem}.svg", 1
        while name in files:
            number += 1
            name = f"{stem}-{number}.svg"
        files[name] = _draw_with_legend(block)
    return files


def name_picture(plot: ReportPlot) -> str:
    """A title can be the name of a column. So this avoids the names that Windows reserves, too."""
    stem = re.sub("[^A-Za-z0-9]+", "-", plot.title)[:_NAME_MAX].strip("-").lower()
    is_reserved = re.fullmatch(r"con|prn|aux|nul|(com|lpt)\d", stem)
    return f"{stem}-plot" if is_reserved else stem or "plot"


def _draw_with_legend(plot: ReportPlot) -> str:
    """The page has the legend of lines and bars as HTML, which an SVG file cannot hold."""
    drawing = write_picture(plot).rpartition("</svg>")[0]
    if len(names := _name_series(plot)) > 1:
        box = require(re.search(r'viewBox="0 0 (\d+) (\d+)"', drawing), "a plot has a size")
        top = int(box[2])
        taller = f'viewBox="0 0 {box[1]} {top + _KEY_HEIGHT * len(names)}"'
        drawing = drawing.replace(box[0], taller, 1)
        for place, name in enumerate(names):
            y, colour = top + _KEY_HEIGHT * place, COLOURS[place % len(COLOURS)]
            drawing += f'<rect x="16" y="{y}" width="11" height="11" fill="{colour}"/>'
            drawing += f'<text x="32" y="{y + 10}">{terminal.escape(escape(name))}</text>'
    return f"{drawing}</svg>\n"


def _name_series(plot: ReportPlot) -> list[str]:
    if isinstance(plot, LinePlot):
        return [line.name for line in plot.lines]
    if isinstance(plot, BarPlot):
        return [name for name, _ in plot.series]
    return []
