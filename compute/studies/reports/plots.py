"""Plots as SVG. The bytes are the same on every machine, which a plotting library does not
promise."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from decimal import Decimal
from html import escape
from math import ceil, floor
from typing import Final

from compute.studies.distributions import round_step
from compute.studies.reports.blocks import BarPlot, ForestPlot, LinePlot

COLOURS: Final = (
    *("#0072b2", "#d55e00", "#009e73", "#cc79a7", "#e69f00"),
    *("#56b4e9", "#333333", "#882255", "#999933", "#332288"),
)
"""The first seven are those of Okabe and Ito, which colour-blind readers can tell apart."""
WIDTH: Final = 760
LETTER: Final = 7
"""The mean width of a character."""
LOG_MAX: Final = 14.0
"""Intervals of ratios are cut here, at about a million."""


@dataclass(frozen=True, slots=True)
class PlotAxis:
    """From values to pixels."""

    low: float
    high: float
    start: float
    end: float

    def __call__(self, value: float) -> float:
        share = (value - self.low) / (self.high - self.low or 1)
        return round(self.start + min(1, max(0, share)) * (self.end - self.start), 1)

    def ticks(self, is_whole: bool = False) -> list[tuple[float, str]]:
        step = max(Decimal(is_whole), round_step(Decimal(self.high - self.low or 1) / 7))
        counts = range(ceil(Decimal(self.low) / step), floor(Decimal(self.high) / step) + 1)
        return [(self(float(n * step)), f"{float(n * step):,.8g}") for n in counts]

    def ratio_ticks(self) -> list[tuple[float, str]]:
        """Round ratios on an axis of their logarithms, the roundest first, as far as they fit."""
        ticks = [(self(0), "1")]
        for digits in ("1", "2", "5", "1.5", "7", "3", "1.2", "8", "1.1", "9", "1.05", "1.01"):
            for ratio in (Decimal(digits).scaleb(power) for power in range(-6, 7)):
                at = self(value := float(ratio.ln()))
                if self.low <= value <= self.high and all(abs(at - x) > 52 for x, _ in ticks):
                    ticks.append((at, f"{ratio:,f}"))
        return ticks


def draw_forest(plot: ForestPlot) -> str:
    ends = [0.0, *(end for _, _, low, high in plot.rows for end in (low, high))]
    ends = [min(LOG_MAX, max(-LOG_MAX, end)) for end in ends] if plot.is_ratio else ends
    margin, bottom = (max(ends) - min(ends)) / 20, 24 * len(plot.rows) + 8
    left = 24 + LETTER * min(40, max((len(row[0]) for row in plot.rows), default=0))
    x = PlotAxis(min(ends) - margin, max(ends) + margin, left, WIDTH - 30)
    parts = [*_x_axis(x, x.ratio_ticks() if plot.is_ratio else x.ticks(), bottom, plot.axis)]
    parts.append(f'<path class="null" d="M{x(0)} 8V{bottom}"/>')
    for place, (name, estimate, low, high) in enumerate(plot.rows):
        y = 24 * place + 20
        parts += (
            _text(left - 10, y + 4, name, "end"),
            f'<path d="M{x(low)} {y}H{x(high)}" stroke="{COLOURS[0]}" stroke-width="2"/>',
            f'<circle cx="{x(estimate)}" cy="{y}" r="4" fill="{COLOURS[0]}"/>',
        )
    return _svg(plot.title, WIDTH, bottom + 44, parts)


def draw_lines(plot: LinePlot) -> str:
    xs = [x for line in plot.lines for x, _ in line.points]
    ys = [y for line in plot.lines for _, y in line.points]
    ys += (end for line in plot.lines for band in line.band for end in band)
    xs, ys = (xs + ys, xs + ys) if plot.has_diagonal else (xs, ys)
    width = WIDTH // 2 if plot.has_diagonal or plot.is_detail else WIDTH
    xs, ys = (xs, ys) if plot.is_detail else ([0, *xs], [0, *ys])
    x = PlotAxis(min(xs), max(xs), 70, width - 24)
    margin = (abs(ys[0]) / 8 or 1) * (min(ys) == max(ys))
    y = PlotAxis(min(ys) - margin, max(ys) + margin, 300, 8)
    ticks = x.ticks(is_whole=all(isinstance(own, int) for own in xs))
    parts = [*_x_axis(x, ticks, y.start, plot.x_axis), *_y_axis(y, x, plot.y_axis)]
    if plot.has_diagonal:
        parts.append(f'<path class="null" d="M{x.start} {y.start}L{x.end} {y.end}"/>')

    def corners(points: Sequence[tuple[float, float]]) -> list[str]:
        return [f"{x(across)},{y(up)}" for across, up in points]

    for place, line in enumerate(plot.lines):
        colour, banded = _colour(place), list(zip(line.points, line.band, strict=False))
        low, high = (corners([(at, band[end]) for (at, _), band in banded]) for end in (0, 1))
        parts += (
            f'<polygon points="{" ".join(low + high[::-1])}" fill="{colour}"/>',
            f'<polyline points="{" ".join(corners(line.points))}" stroke="{colour}"/>',
            *(f'<circle cx="{x(a)}" cy="{y(b)}" r="2.5" fill="{colour}"/>' for a, b in line.points),
        )
    return _svg(plot.title, width, 344, parts) + _legend([line.name for line in plot.lines])


def draw_bars(plot: BarPlot) -> str:
    """The bars are horizontal, so that labels can be long."""
    band = max(18, 7 * len(plot.series) + 5)
    bottom, thickness = 8 + band * len(plot.labels), (band - 5) // max(1, len(plot.series))
    left = 16 + LETTER * min(22, max(map(len, plot.labels), default=0))
    top = max((value for _, values in plot.series for value in values), default=0)
    x = PlotAxis(0, top, left, WIDTH // 2 - 20)
    parts = [*_x_axis(x, x.ticks(), bottom, plot.y_axis)]
    for row, label in enumerate(plot.labels):
        parts.append(_text(left - 6, 12 + band * row + band // 2, label, "end", 22))
        for place, (_, values) in enumerate(plot.series):
            y, value, colour = 11 + band * row + thickness * place, values[row], _colour(place)
            parts.append(f'<path d="M{left} {y}H{x(value)}v{thickness}H{left}" fill="{colour}"/>')
    legend = _legend([name for name, _ in plot.series])
    return _svg(plot.title, WIDTH // 2, bottom + 44, parts) + legend


def _x_axis(x: PlotAxis, ticks: list[tuple[float, str]], bottom: float, name: str) -> Iterator[str]:
    is_crowded = LETTER * sum(len(label) + 1 for _, label in ticks) > x.end - x.start
    for at, label in ticks[:: 1 + is_crowded]:
        yield f'<path class="grid" d="M{at} 8V{bottom}"/>{_text(at, bottom + 16, label)}'
    yield _text((x.start + x.end) / 2, bottom + 36, name, most=80)


def _y_axis(y: PlotAxis, x: PlotAxis, name: str) -> Iterator[str]:
    for at, label in y.ticks():
        yield f'<path class="grid" d="M{x.start} {at}H{x.end}"/>'
        yield _text(x.start - 6, at + 4, label, "end")
    yield f'<g transform="rotate(-90)">{_text(-(y.start + y.end) / 2, 12, name)}</g>'


def _text(x: float, y: float, text: str, anchor: str = "middle", most: int = 40) -> str:
    short = text if len(text) <= most else f"{text[: most // 2]}…{text[1 - most // 2 :]}"
    return f'<text x="{x:g}" y="{y:g}" text-anchor="{anchor}">{escape(short)}</text>'


def _colour(place: int) -> str:
    return COLOURS[place % len(COLOURS)]


def _legend(names: Sequence[str]) -> str:
    keys = (
        f'<i style="background:{_colour(n)}"></i>{escape(name)}' for n, name in enumerate(names)
    )
    return f'<p class="note">{" ".join(keys)}</p>' if len(names) > 1 else ""


def _svg(title: str, width: int, height: int, parts: Sequence[str]) -> str:
    size = f'width="{width}" viewBox="0 0 {width} {height}"'
    return f'<svg role="img" aria-label="{escape(title)}" {size}>{"".join(parts)}</svg>'
