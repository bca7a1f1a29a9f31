"""`report.html`: one file, without scripts, and with nothing that it loads from elsewhere."""

import re
from collections.abc import Sequence
from html import escape
from typing import Final

from compute.studies.reports.blocks import (
    BarPlot,
    EffectPlot,
    ForestPlot,
    LinePlot,
    ReportBlock,
    ReportPlot,
    ReportText,
    StepPlot,
    StudyReport,
    TextTable,
)
from compute.studies.reports.plots import (
    draw_bars,
    draw_effect,
    draw_forest,
    draw_lines,
    draw_steps,
)
from p2p_aios.system import terminal

_HEAD: Final = """<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
<meta name="viewport" content="width=device-width, initial-scale=1">
<style>
body { font: 15px/1.5 system-ui, sans-serif; color: #1c2430; background: #fff; margin: 2rem 1rem }
main { max-width: 780px; margin: auto; overflow-wrap: break-word }
h1 { font-size: 1.6rem; line-height: 1.25; margin-bottom: .3rem }
h2 { font-size: 1.05rem; margin: 1.8rem 0 .5rem }
section { overflow-x: auto }
figure { display: inline-block; vertical-align: top; margin: 0; max-width: 100% }
figure h2, figure p { width: 0; min-width: 100% }
table { border-collapse: collapse; min-width: 100%; font-variant-numeric: tabular-nums }
th, td { padding: .25rem .5rem; text-align: right; border-bottom: 1px solid #e3e7ec }
th:first-child { text-align: left; white-space: pre-wrap }
small { white-space: nowrap }
thead th, thead td { border-bottom: 2px solid #1c2430 }
tbody th { font-weight: normal }
svg { max-width: 100%; font-size: 12px }
polyline { fill: none; stroke-width: 2 }
polygon { opacity: .13 }
i { display: inline-block; width: .7rem; height: .7rem; margin: 0 .3rem 0 .8rem }
.grid { stroke: #e3e7ec }
.null { stroke: #555; stroke-dasharray: 4 3 }
.note { color: #4d5866; font-size: .88rem; margin: .3rem 0 }
.warning { border-left: 4px solid #e69f00; background: #fdf6e5; padding: .4rem .8rem }
</style>"""
_PICTURE_STYLE: Final = (
    "<style>svg {{ font: 12px sans-serif; background: #fff }} {}</style>".format(
        " ".join(re.findall(r"^(?:poly|\.grid|\.null).*", _HEAD, re.MULTILINE))
    )
)


def write_page(
    report: StudyReport, summary: str, warnings: Sequence[str], appendix: Sequence[TextTable]
) -> str:
    lines = [
        f"<title>{escape(report.title)}</title>",
        f"<main><h1>{escape(report.title)}</h1>",
        f"<p>{escape(summary)}</p>",
        *(f'<p class="warning">{escape(warning)}</p>' for warning in warnings),
        *map(_block, report.blocks),
        f"<h2>Methods</h2><p>{escape(report.methods)}</p>",
        *map(_block, appendix),
        "</main></html>",
    ]
    # Marks in a name could otherwise reverse the figures beside it.
    return "\n".join([_HEAD, *map(terminal.escape, lines), ""])


def _block(block: ReportBlock) -> str:
    title = f"<h2>{escape(block.title)}</h2>"
    match block:
        case TextTable():
            return f'<section tabindex="0">{title}{_table(block)}</section>'
        case ReportText():
            return title + "".join(f"<p>{escape(text)}</p>" for text in block.paragraphs)
    return f"<figure>{title}{_draw(block)}</figure>"


def write_picture(plot: ReportPlot) -> str:
    """A plot without a legend, as an SVG file."""
    svg = _draw(plot).replace(">", f' xmlns="http://www.w3.org/2000/svg">{_PICTURE_STYLE}', 1)
    return terminal.escape(svg) + "\n"


def _draw(plot: ReportPlot) -> str:
    match plot:
        case ForestPlot():
            return draw_forest(plot)
        case LinePlot():
            return draw_lines(plot)
        case BarPlot():
            return draw_bars(plot)
        case StepPlot():
            return draw_steps(plot)
        case EffectPlot():
            return draw_effect(plot)


def _table(table: TextTable) -> str:
    head = "".join(f"<th>{escape(name)}</th>" if name else "<td></td>" for name in table.head)
    rows = (
        f'<tr><th scope="row">{escape(name)}</th>' + "".join(map(_cell, cells))
        for name, *cells in table.rows
    )
    note = f'<p class="note">{escape(table.note)}</p>' if table.note else ""
    return f"<table><thead><tr>{head}</thead><tbody>{''.join(rows)}</tbody></table>{note}"


def _cell(text: str) -> str:
    """An interval stays on one line."""
    return "<td>" + re.sub(r"\([^ ]+ to [^ ]+\)$", r"<small>\g<0></small>", escape(text)) + "</td>"
