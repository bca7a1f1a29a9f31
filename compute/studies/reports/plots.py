"""Plots as SVG. The bytes are the same on every machine, which a plotting library does not
promise."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from decimal import Decimal
from html import escape
from itertools import pairwise
from math import ceil, floor, sqrt
from typing import Final

from compute.studies.distributions import round_step
from compute.studies.reports.blocks import BarPlot, EffectPlot, ForestPlot, LinePlot, StepPlot

COLOURS: Final = (
    *("#0072b2", "#d55e00", "#009e73", "#cc79a7", "#e69f00"),
    *("#56b4e9", "#333333", "#882255", "#999933", "#332288"),
)
"""The first seven are those of Okabe and Ito, which colour-blind readers can tell apart."""
_DASHES: Final = ("none", "7 3", "2 2")
"""They tell curves apart in grey print, too."""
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
        parts.append(_text(left - 10, y + 4, name, "end"))
        if plot.weights and place == len(plot.weights):
            diamond = f"M{x(low)} {y}L{x(estimate)} {y - 7}L{x(high)} {y}L{x(estimate)} {y + 7}Z"
            parts.append(f'<path d="{diamond}" fill="{COLOURS[0]}"/>')
            continue
        mark = f'<circle cx="{x(estimate)}" cy="{y}" r="4" fill="{COLOURS[0]}"/>'
        if plot.weights:
            half = round(max(2, 10 * sqrt(plot.weights[place])))
            corner = f'x="{x(estimate) - half:.1f}" y="{y - half}"'
            mark = f'<rect {corner} width="{2 * half}" height="{2 * half}" fill="{COLOURS[0]}"/>'
        parts += (
            f'<path d="M{x(low)} {y}H{x(high)}" stroke="{COLOURS[0]}" stroke-width="2"/>',
            mark,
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


def draw_steps(plot: StepPlot) -> str:
    """The names before the numbers at risk are the legend, too."""
    names = [line.name for line in plot.lines]
    left = max(130, 64 + LETTER * min(30, max(map(len, names))))
    end = max(plot.ticks[-1], *(line.points[-1][0] for line in plot.lines))
    top = max(high for line in plot.lines for _, high in line.band)
    x = PlotAxis(plot.ticks[0], end, left, WIDTH - 30)
    lowest = min(low for line in plot.lines for low, _ in line.band)
    # With few events, curves on a whole axis could not be told apart.
    bottom = min(0.9, floor(10 * lowest) / 10) if lowest >= 0.7 else 0
    y = PlotAxis(bottom, min(1, 1.1 * top) or 1, 320, 8)
    y_axis = f"{plot.y_axis} (axis from {bottom})" if bottom else plot.y_axis
    ticks = [(x(time), f"{time:,.8g}") for time in plot.ticks]
    texts = [label for _, label in ticks] + [number for row in plot.at_risk for number in row]
    room = ticks[1][0] - left if ticks[1:] else WIDTH
    stride = ceil(LETTER * (1 + max(map(len, texts))) / max(1, room))
    parts = [
        *_x_axis(x, ticks[::stride], y.start, plot.x_axis),
        *_y_axis(y, x, y_axis, left - 48),
        f'<path d="M{left} {y.end}V{y.start}H{x.end}" fill="none" stroke="#555"/>',
        f'<g font-weight="bold">{_text(2, 374, "Number at risk", "start")}</g>',
    ]

    def corners(times: Sequence[float], shares: Sequence[float]) -> list[str]:
        spans = zip(pairwise([*times, times[-1]]), shares, strict=True)
        return list(dict.fromkeys(f"{x(at)},{y(share)}" for span, share in spans for at in span))

    for place, (line, numbers) in enumerate(zip(plot.lines, plot.at_risk, strict=True)):
        times, shares = zip(*line.points, strict=True)
        low, high = (corners(times, ends) for ends in zip(*line.band, strict=True))
        stroke = f'stroke="{_colour(place)}" stroke-dasharray="{_DASHES[place % len(_DASHES)]}"'
        row = 394 + 18 * place
        parts += (
            f'<polygon points="{" ".join(low + high[::-1])}" fill="{_colour(place)}"/>',
            f'<polyline points="{" ".join(corners(times, shares))}" {stroke}/>',
            f'<polyline points="2,{row - 4} 26,{row - 4}" {stroke}/>',
            _text(32, row, line.name, "start", 30),
            *(_text(ticks[n][0], row, numbers[n]) for n in range(0, len(ticks), stride)),
        )
    return _svg(plot.title, WIDTH, 386 + 18 * len(names), parts)


def draw_effect(plot: EffectPlot) -> str:
    values, estimates, lows, highs = zip(*plot.points, strict=True)
    bottom, top = min(lows), max(highs)
    if plot.is_ratio:
        bottom, top = max(bottom, -LOG_MAX), min(top, LOG_MAX)
    margin = (top - bottom) / 20
    x = PlotAxis(values[0], values[-1], 70, WIDTH - 24)
    y = PlotAxis(bottom - margin, top + margin, 300, 8)

    def corners(heights: Sequence[float]) -> list[str]:
        return [f"{x(value)},{y(height)}" for value, height in zip(values, heights, strict=True)]

    parts = (
        *_x_axis(x, x.ticks(), y.start, plot.x_axis),
        *_y_axis(y, x, plot.y_axis, is_ratio=plot.is_ratio),
        f'<path class="null" d="M{x.start} {y(0)}H{x.end}"/>',
        f'<polygon points="{" ".join(corners(lows) + corners(highs)[::-1])}" fill="{COLOURS[0]}"/>',
        f'<polyline points="{" ".join(corners(estimates))}" stroke="{COLOURS[0]}"/>',
    )
    return _svg(plot.title, WIDTH, 344, parts)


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


def _y_axis(
    y: PlotAxis, x: PlotAxis, name: str, left: int = 12, is_ratio: bool = False
) -> Iterator[str]:
    for at, label in y.ratio_ticks() if is_ratio else y.ticks():
        yield f'<path class="grid" d="M{x.start} {at}H{x.end}"/>'
        yield _text(x.start - 6, at + 4, label, "end")
    yield f'<g transform="rotate(-90)">{_text(-(y.start + y.end) / 2, left, name)}</g>'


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
