"""Draws the fitted curve of a spline with its band. Ratios have a logarithmic axis."""

from collections.abc import Sequence
from dataclasses import dataclass

from compute.studies.reports.plots import COLOURS, LOG_MAX, WIDTH, PlotAxis, _svg, _text, _x_axis


@dataclass(frozen=True, slots=True)
class EffectPlot:
    """A smooth curve with its band."""

    title: str
    x_axis: str
    y_axis: str
    points: Sequence[tuple[float, float, float, float]]
    """A value, its effect, and the ends of the effect's interval, on the scale of the link."""
    is_ratio: bool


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

    parts = list(_x_axis(x, x.ticks(), y.start, plot.x_axis))
    for at, label in y.ratio_ticks() if plot.is_ratio else y.ticks():
        parts.append(f'<path class="grid" d="M{x.start} {at}H{x.end}"/>')
        parts.append(_text(x.start - 6, at + 4, label, "end"))
    parts += (
        f'<g transform="rotate(-90)">{_text(-(y.start + y.end) / 2, 12, plot.y_axis)}</g>',
        f'<path class="null" d="M{x.start} {y(0)}H{x.end}"/>',
        f'<polygon points="{" ".join(corners(lows) + corners(highs)[::-1])}" fill="{COLOURS[0]}"/>',
        f'<polyline points="{" ".join(corners(estimates))}" stroke="{COLOURS[0]}"/>',
    )
    return _svg(plot.title, WIDTH, 344, parts)
