"""Draws the token supply of the past and of the next years."""

from collections.abc import Iterable, Sequence
from datetime import UTC, datetime
from typing import Any, Final

import matplotlib as mpl
from matplotlib.dates import AutoDateLocator, ConciseDateFormatter
from matplotlib.figure import Figure

from p2p_aios.cli.supply.curve import DatedPoint
from p2p_aios.system.pictures import INK, STYLE, encode_figure
from p2p_aios.units import AIOS

COINS, RESERVE = "#0b3c5d", "#c25100"
SCALES: Final = ((10**9, "billion AIOS"), (10**6, "million AIOS"), (1, "AIOS"))

Corner = tuple[datetime, int, int]
"""Time, circulating units, and units in the reserve."""


def draw_supply(points: Sequence[DatedPoint], file_format: str) -> bytes:
    """The figure as a file. file_format: `png`, `svg` or `pdf`.

    Past and future have a time axis each, because a young chain has little past.
    """
    corners = [corner for point in points for corner in _corners(point)]
    now = next(place for place, point in enumerate(points) if point.event == "now")
    split = len(corners) - (len(points) - now)
    most = max(max(coins, reserve) for _, coins, reserve in corners) / AIOS
    scale, unit = next(each for each in SCALES if most >= each[0] or each[0] == 1)
    with mpl.rc_context(STYLE):
        figure = Figure(figsize=(9, 4), layout="constrained")
        past, future = figure.subplots(1, 2, sharey=True)
        _draw(past, "Until today", corners[: split + 1], scale)
        _draw(future, "Expected, if dormant bitcoin stays the same", corners[split:], scale)
        past.set_ylabel(unit)
        past.set_ylim(bottom=0)
        handles, names = past.get_legend_handles_labels()
        figure.legend(handles, names, loc="outside upper right", ncols=2, frameon=False)
        figure.suptitle("Token supply", x=0.01, ha="left", fontsize=13, fontweight="bold")
        return encode_figure(figure, file_format)


def _corners(point: DatedPoint) -> Iterable[Corner]:
    """The corners of the curve at a point: a mint or a burn makes a vertical line."""
    time = datetime.fromtimestamp(point.timestamp_ms / 1000, UTC)
    found = point.supply
    if point.change:
        came = point.change if point.event == "minted" else -point.change
        yield time, found.circulating, found.reserve - came
    yield time, found.circulating, found.reserve


def _draw(axes: Any, title: str, corners: Sequence[Corner], scale: int) -> None:
    times, coins, reserve = zip(*corners, strict=True)
    for name, values, colour, dashes in (
        ("circulating", coins, COINS, "-"),
        ("reserve", reserve, RESERVE, "--"),
    ):
        shown = [value / AIOS / scale for value in values]
        axes.plot(times, shown, color=colour, linewidth=2, linestyle=dashes, label=name)
    locator = AutoDateLocator(maxticks=6)
    axes.xaxis.set_major_locator(locator)
    axes.xaxis.set_major_formatter(ConciseDateFormatter(locator))
    axes.set_title(title, loc="left", fontsize=9.5, color=INK)
