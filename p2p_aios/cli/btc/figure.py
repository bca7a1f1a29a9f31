"""Draws how much bitcoin is dormant, by age and by type of script."""

from typing import Any, Final

import matplotlib as mpl
from matplotlib.figure import Figure

from p2p_aios.bitcoin.api import DormantBitcoin, DormantPart
from p2p_aios.system.pictures import INK, STYLE, encode_figure

SATOSHIS: Final = 100_000_000
BAR: Final = "#0b3c5d"


def draw_dormant(found: DormantBitcoin, file_format: str) -> bytes:
    """The figure as a file. file_format: `png`, `svg` or `pdf`."""
    counts = len(found.ages), len(found.types)
    with mpl.rc_context(STYLE):
        figure = Figure(figsize=(8, 1.6 + 0.34 * sum(counts)), layout="constrained")
        ages, types = figure.subplots(2, 1, sharex=True, height_ratios=counts)
        _draw_parts(ages, "Time since the coins were created", found.ages)
        _draw_parts(types, "Type of script", found.types)
        types.set_xlabel("dormant bitcoin")
        whole = f"{found.dormant_sat / SATOSHIS:,.0f} BTC dormant at height {found.height:,}"
        figure.suptitle(whole, x=0.01, ha="left", fontsize=13, fontweight="bold", color=INK)
        return encode_figure(figure, file_format)


def _draw_parts(axes: Any, title: str, parts: tuple[DormantPart, ...]) -> None:
    amounts = [part.dormant_sat / SATOSHIS for part in parts]
    bars = axes.barh([part.name for part in parts], amounts, color=BAR, height=0.7)
    axes.bar_label(bars, [f"{amount:,.0f}" for amount in amounts], padding=4, color=INK)
    axes.invert_yaxis()
    axes.margins(x=0.12)
    axes.set_title(title, loc="left", fontsize=9.5, color=INK)
