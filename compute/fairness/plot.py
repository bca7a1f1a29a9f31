"""Draws a fairness report: the rates of each group with their intervals, and the gaps by round."""

import warnings
from typing import Any, Final

import matplotlib as mpl
from matplotlib.figure import Figure
from matplotlib.ticker import MaxNLocator

from compute.fairness.words import RATES, Course, describe_selection, estimate_text
from p2p_aios.ledger.fairness.report import ColumnFigures, FairnessReport
from p2p_aios.ledger.fairness.words import GAPS
from p2p_aios.system.pictures import INK, STYLE, encode_figure
from p2p_aios.system.terminal import escape
from p2p_aios.types.learning import METRIC_ONE

COLOURS: Final = ("#0b3c5d", "#e69f00")
MUTED, GRID = "#6b6b6b", "#e5e5e5"
NAME_CHARS_MAX: Final = 28
SETTINGS: Final = STYLE | {"text.parse_math": False, "axes.edgecolor": MUTED}


def draw_report(
    report: FairnessReport, course: Course, file_format: str = "png", subject: str = ""
) -> bytes:
    """A `png`, `svg` or `pdf` file. course: empty if the report is not that of a task.

    subject: a line above the title.
    """
    heights = [1.25 + 0.24 * len(column.groups) for column in report.columns]
    heights += [2.6] if course else []
    with mpl.rc_context(SETTINGS), warnings.catch_warnings():
        warnings.filterwarnings("ignore", "Glyph")  # the font lacks some scripts
        figure = Figure(figsize=(10, sum(heights) + 0.7), layout="constrained")
        parts = figure.subfigures(len(heights), 1, height_ratios=heights, squeeze=False)[:, 0]
        for part, column in zip(parts, report.columns, strict=False):
            _draw_groups(part, column)
        if course:
            _draw_course(parts[-1], course)
        selected = _short(describe_selection(report.objective, report.positive))
        title = f"Fairness on {report.rows:,} rows, with 95 % intervals. Selected: {selected}"
        figure.suptitle(
            "\n".join(filter(None, (escape(subject), title))),
            x=0.01,
            ha="left",
            fontsize=12,
            fontweight="bold",
            color=INK,
        )
        return encode_figure(figure, file_format, dpi=120)


def _draw_groups(part: Any, column: ColumnFigures) -> None:
    gaps = ", ".join(f"{title} {estimate_text(getattr(column, n))}" for n, title in GAPS.items())
    part.suptitle(f"{_short(column.name)}: {gaps}", x=0.01, ha="left", fontsize=10.5, color=INK)
    panels = part.subplots(1, len(RATES), sharey=True)
    for axes, (name, title) in zip(panels, RATES.items(), strict=True):
        highest = 0.0
        for place, group in enumerate(column.groups):
            if (rate := getattr(group, name)) is None:
                text = "too few rows" if group.selection_rate is None else "unknown"
                axes.text(0.03, place, text, transform=axes.get_yaxis_transform(), va="center",
                          color=MUTED, style="italic")  # fmt: skip
                continue
            colour = COLOURS[0] if group.is_compared else MUTED
            axes.plot([rate.low / METRIC_ONE, rate.high / METRIC_ONE], [place] * 2, color=colour)
            axes.plot(rate.value / METRIC_ONE, place, "o", color=colour, ms=5, clip_on=False)
            highest = max(highest, rate.high / METRIC_ONE)
        axes.set(xlabel=title, xlim=(0, 1.08 * highest or 1), ylim=(len(column.groups) - 0.4, -0.6))
        axes.xaxis.set_major_locator(MaxNLocator(4))
        axes.tick_params(axis="y", length=0)
        axes.grid(axis="x", color=GRID)
    names = [f"{_short(group.name)} ({group.rows:,})" for group in column.groups]
    panels[0].set_yticks(range(len(names)), names)


def _draw_course(part: Any, course: Course) -> None:
    columns = next(iter(course.values())).columns
    for place, axes in enumerate(part.subplots(1, len(columns), squeeze=False)[0]):
        for name, colour, style in zip(GAPS, COLOURS, ("-", "--"), strict=False):
            gaps = {n: gap for n, r in course.items() if (gap := getattr(r.columns[place], name))}
            values, lows, highs = (
                [getattr(gap, end) / METRIC_ONE for gap in gaps.values()]
                for end in ("value", "low", "high")
            )
            marker = "." if len(gaps) <= 60 else ""
            axes.plot(list(gaps), values, style, color=colour, marker=marker, label=GAPS[name])
            axes.fill_between(list(gaps), lows, highs, color=colour, alpha=0.15, linewidth=0)
        axes.set_title(f"{_short(columns[place].name)}, round by round", loc="left", fontsize=10.5)
        axes.set(xlabel="round", ylim=(0, None))
        axes.xaxis.set_major_locator(MaxNLocator(integer=True, min_n_ticks=1))
        axes.grid(axis="y", color=GRID)
    part.legend(*axes.get_legend_handles_labels(), loc="outside right center", frameon=False)


def _short(text: str) -> str:
    return escape(text if len(text) <= NAME_CHARS_MAX else f"{text[: NAME_CHARS_MAX - 1]}…")
