"""Draws the course of a learning task, for its model folder and for `aios learn plot`.

Colours differ in brightness and bars have patterns, so a figure can also be printed in black and
white. `Figure` is used without pyplot, so no window and no global state is involved.
"""

import warnings
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

import matplotlib as mpl
import numpy as np
from matplotlib.figure import Figure
from matplotlib.lines import Line2D
from matplotlib.patches import Rectangle
from matplotlib.ticker import FuncFormatter, MaxNLocator

from compute.exact.quantize import ONE
from compute.export.descriptions import (
    mean_loss,
    metric_values,
    metrics_of,
    metrics_text,
    name_round,
    short_address,
)
from compute.export.evaluation import CalibrationBin, classes_of, positive_place
from compute.export.metric_titles import metric_titles
from compute.export.review import ModelReview, share_interval
from compute.features.document import FeaturesDocument, NumberLabel
from p2p_aios.ledger.learning.queries import RoundView, SeatView
from p2p_aios.ledger.learning.reasons import BondState
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.system.pictures import INK, STYLE, encode_figure
from p2p_aios.system.terminal import escape
from p2p_aios.types.learning import METRIC_ONE, Reason
from p2p_aios.units import AIOS, Address

WORKERS_SHOWN: Final = 10
"""Contributors with a row of their own. All others share one."""
TITLE_MAX: Final = 28
ROUNDS_MARKED: Final = 60
"""With more rounds, the curve has no points, and bars have no edges."""
STYLES: Final = (
    ("#0b3c5d", ""), ("#e69f00", "///"), ("#56b4e9", ""), ("#8c2d04", "..."),
    ("#bcbddc", "xxx"), ("#009e73", "\\\\\\"), ("#f0e442", ""), ("#5e4fa2", "+++"),
    ("#fdd0a2", "ooo"), ("#525252", "---"),
)  # fmt: skip
"""Colour and pattern of each contributor."""
REST: Final = ("#d9d9d9", "")
MUTED, BAD, GRID = "#6b6b6b", "#c0392b", "#e5e5e5"
MARKS: Final[Mapping[str, dict[str, Any]]] = {
    "earned": {"marker": "o", "markerfacecolor": INK, "markeredgecolor": INK, "markersize": 5},
    "no gain": {
        "marker": "o", "markerfacecolor": "white", "markeredgecolor": INK, "markersize": 5
    },
    "copy": {"marker": "s", "markerfacecolor": "white", "markeredgecolor": BAD, "markersize": 5},
    "harmful": {"marker": "v", "markerfacecolor": BAD, "markeredgecolor": BAD, "markersize": 6},
    "refused": {
        "marker": "x", "markeredgecolor": BAD, "markeredgewidth": 2.2, "markersize": 7
    },
}  # fmt: skip
"""How the update of a seat is marked."""
SETTINGS: Final = STYLE | {
    "axes.edgecolor": MUTED,
    "xtick.color": MUTED,
    "ytick.color": MUTED,
    "hatch.linewidth": 0.6,
}


@dataclass(frozen=True, slots=True)
class Row:
    """A contributor, or all those without a row of their own."""

    name: str
    workers: frozenset[Address]
    colour: str
    pattern: str


def draw_curve(review: ModelReview) -> bytes:
    """`curve.png` of a model folder: each metric by round."""
    best = review.manifest.best
    metrics = {weights.round: metrics_of(weights) for weights in review.proven.settled}
    names = metric_titles(metrics[best.round], review.features)
    figure = Figure(figsize=(max(5, 2.8 * len(names)), 2.9), layout="constrained")
    for axes, name in zip(figure.subplots(1, len(names), squeeze=False)[0], names, strict=True):
        line = {number: values[name] for number, values in metrics.items() if name in values}
        marker = "." if len(line) <= ROUNDS_MARKED else ""
        axes.plot(list(line), list(line.values()), color=STYLES[0][0], marker=marker)
        (star,) = axes.plot(best.round, line[best.round], "*", color=STYLES[1][0], markersize=14)
        axes.set_title(escape(names[name])[:TITLE_MAX], loc="left", parse_math=False)
        axes.set_xlabel("round")
        axes.xaxis.set_major_locator(MaxNLocator(5, integer=True, min_n_ticks=1))
        axes.spines[["top", "right"]].set_visible(False)
        axes.grid(axis="y", color=GRID)
    label = f"the best weights, from round {name_round(best, review.base)}"
    figure.legend([star], [label], loc="outside lower center", frameon=False)
    return _encode_png(figure)


def draw_calibration(
    features: FeaturesDocument, bins: Sequence[CalibrationBin], has_intervals: bool = True
) -> bytes:
    """`calibration.png` of a model folder. Shares can have their 95 % intervals."""
    points = np.array([(part.predicted, part.observed) for part in bins]).T / ONE
    figure = Figure(figsize=(4.8, 4.4), layout="constrained")
    axes, label, place = figure.subplots(), features.label, positive_place(features)
    if isinstance(label, NumberLabel):
        points, title = points * float(label.scale) + float(label.center), label.name
        axes.set(xlabel="mean prediction", ylabel="mean true value")
    else:
        title = "the predicted class" if place is None else f"'{classes_of(features)[place]}'"
        ends = [share_interval(round(part.observed * part.rows / ONE), part.rows) for part in bins]
        axes.set(xlabel="mean predicted probability", ylabel="true share")
        if has_intervals:
            axes.vlines(points[0], *np.array(ends).T, color=STYLES[2][0])
            axes.set(ylabel="true share, with its 95 % interval")
    axes.plot(*points, "o", color=STYLES[0][0], markersize=5)
    low, *_, high = sorted((*axes.get_xlim(), *axes.get_ylim()))
    axes.plot((low, high), (low, high), color=MUTED, lw=1, ls="--", zorder=0)
    axes.set(xlim=(low, high), ylim=(low, high))
    axes.locator_params(nbins=6)
    axes.set_title(f"Calibration of {escape(title)[:TITLE_MAX]}", loc="left", parse_math=False)
    axes.spines[["top", "right"]].set_visible(False)
    return _encode_png(figure)


def draw_task(
    title: str,
    rounds: Sequence[RoundView],
    file_format: str,
    is_regression: bool = False,
    best: int | None = None,
) -> bytes:
    """Accuracy or RMSE, loss, payments and refused updates, as a `png`, `svg` or `pdf` file.

    rounds: closed ones, of which at least one has seats. best: the round with the best model.
    """
    rows = choose_rows(rounds)
    heights = (3.2, 2.2, 0.6 + 0.26 * len(rows))
    with mpl.rc_context(SETTINGS):
        figure = Figure(figsize=(9, sum(heights) + 0.9), layout="constrained")
        curve, payments, updates = figure.subplots(3, 1, sharex=True, height_ratios=heights)
        _draw_scores(curve, rounds, is_regression)
        if best is not None and best <= rounds[-1].round:
            curve.axvline(best, color=MUTED, lw=1, ls=":")
            above = curve.get_xaxis_transform()
            curve.text(best, 0.02, f"best: round {best} ", transform=above, color=MUTED,
                       rotation=90, ha="right", va="bottom")  # fmt: skip
        _draw_payments(payments, rounds, rows)
        _draw_updates(updates, rounds, rows)
        figure.suptitle(escape(title), x=0.01, ha="left", fontsize=13, fontweight="bold", color=INK,
                        parse_math=False)  # fmt: skip
        return encode_figure(figure, file_format)


def choose_rows(rounds: Sequence[RoundView]) -> list[Row]:
    """Those who earned most, and those whose updates were refused or harmful most often."""
    paid: dict[Address, int] = {}
    faults: dict[Address, int] = {}
    for seat in (seat for each in rounds for seat in each.seats):
        paid[seat.worker] = paid.get(seat.worker, 0) + seat.paid
        is_bad = mark_of(seat) in ("copy", "harmful", "refused")
        faults[seat.worker] = faults.get(seat.worker, 0) + is_bad
    by_income = sorted(paid, key=lambda worker: (-paid[worker], worker))
    shown = by_income
    if len(by_income) > WORKERS_SHOWN:
        worst = sorted(paid, key=lambda worker: (-faults[worker], worker))
        kept = {*worst[: WORKERS_SHOWN // 3]}
        kept |= {*[each for each in by_income if each not in kept][: WORKERS_SHOWN - len(kept)]}
        shown = [each for each in by_income if each in kept]
    rows = [
        Row(short_address(worker), frozenset((worker,)), *style)
        for worker, style in zip(shown, STYLES, strict=False)
    ]
    rest = frozenset(paid).difference(shown)
    return [*rows, Row(f"{len(rest)} others", rest, *REST)] if rest else rows


def mark_of(seat: SeatView) -> str | None:
    """The mark for what became of a seat's update: a key of MARKS, or None if it sent nothing."""
    if seat.bond is BondState.LOST:
        return "refused"
    if seat.reason == Reason.REPEATS_EARLIER_WORK.code:
        return "copy"
    if seat.reason in (Reason.HARMFUL.code, Reason.LEFT_OUT.code):
        return "harmful"
    if seat.paid:
        return "earned"
    return None if seat.update is None else "no gain"


def _encode_png(figure: Figure) -> bytes:
    with warnings.catch_warnings():
        warnings.filterwarnings("ignore", "Glyph")  # the font lacks some scripts
        return encode_figure(figure, "png", dpi=120)


def _draw_scores(axes: Any, rounds: Sequence[RoundView], is_regression: bool) -> None:
    scores = {round_.round: round_.score for round_ in rounds if round_.score is not None}
    if is_regression:
        errors = {r.round: metric for r in rounds for metric in r.metrics if metric.name == "rmse"}
        values = {number: metric.value / METRIC_ONE for number, metric in errors.items()}
        last = metrics_text(tuple(errors.values())[-1:])
        axes.set(ylim=(0, 1.2 * max(values.values(), default=0) or 1), ylabel="RMSE, solid")
    else:
        values = {n: 100 * score.correct / max(1, score.rows) for n, score in scores.items()}
        for view in rounds:
            if (decided := metric_values(view.metrics).get("decided_accuracy")) is not None:
                values[view.round] = 100 * decided
        last = f"{values[max(values)]:.1f} %" if values else ""
        axes.set(ylim=(0, 100), ylabel="accuracy, solid")
        axes.yaxis.set_major_formatter(FuncFormatter(lambda value, _: f"{value:.0f} %"))
    marker = "o" if len(rounds) <= ROUNDS_MARKED else ""
    axes.plot(list(values), list(values.values()), color=STYLES[0][0], lw=2.4, marker=marker, ms=4)
    axes.grid(axis="y", color=GRID, lw=0.8)
    loss = axes.twinx()
    losses = [mean_loss(score) for score in scores.values()]
    loss.plot(list(scores), losses, color=STYLES[3][0], lw=1.8, ls=(0, (4, 2)))
    # With less room above, a flat loss would run through the accuracy of a good model.
    loss.set(ylim=(0, 1.5 * max(losses, default=1)), ylabel="loss of a test row, dashed")
    if values:
        axes.annotate(
            last, max(values.items()), (0, 7),
            textcoords="offset points", ha="right", fontweight="bold", color=STYLES[0][0],
        )  # fmt: skip


def _draw_payments(axes: Any, rounds: Sequence[RoundView], rows: Sequence[Row]) -> None:
    """A bar for each round, divided among the contributors."""
    numbers = [each.round for each in rounds]
    below = [0.0] * len(rounds)
    edge = {"edgecolor": "white", "linewidth": 0.5} if len(rounds) <= ROUNDS_MARKED else {}
    for row in rows:
        paid = [
            sum(seat.paid for seat in each.seats if seat.worker in row.workers) / AIOS
            for each in rounds
        ]
        axes.bar(
            numbers, paid, 0.78, below, color=row.colour, hatch=row.pattern, label=row.name, **edge
        )
        below = [low + more for low, more in zip(below, paid, strict=True)]
    axes.set(ylabel="paid, in AIOS")
    axes.grid(axis="y", color=GRID, lw=0.8)
    axes.set_axisbelow(True)
    for each in rounds:
        if each.phase is RoundPhase.VOIDED:
            axes.axvspan(each.round - 0.5, each.round + 0.5, color="#eeeeee", zorder=0)


def _draw_updates(axes: Any, rounds: Sequence[RoundView], rows: Sequence[Row]) -> None:
    """A line for each contributor, with a mark for each of its updates."""
    scale = min(1.0, ROUNDS_MARKED / len(rounds))
    for place, row in enumerate(rows):
        found = list(_marks(rounds, row))
        for name, style in MARKS.items():
            numbers = [number for number, mark in found if mark == name]
            sized = {**style, "markersize": max(1.5, scale * style["markersize"])}
            if numbers:  # an empty line would take space below the figure
                axes.plot(numbers, [place] * len(numbers), ls="", clip_on=False, **sized)
        _draw_total(axes, rounds, row, place)
    axes.set(ylim=(len(rows) - 0.4, -0.6), xlabel="round")
    axes.set_yticks(range(len(rows)), [row.name for row in rows], family="monospace", color=INK)
    axes.xaxis.set_major_locator(MaxNLocator(integer=True))
    axes.set_xlim(rounds[0].round - 0.6, rounds[-1].round + 0.6)
    axes.tick_params(axis="y", length=0)
    axes.spines["left"].set_visible(False)
    axes.grid(axis="y", color=GRID, lw=0.8)
    axes.set_axisbelow(True)
    handles = [Line2D([], [], ls="", label=name, **style) for name, style in MARKS.items()]
    axes.figure.legend(
        handles=handles, loc="outside lower center", ncols=len(handles), frameon=False
    )


def _draw_total(axes: Any, rounds: Sequence[RoundView], row: Row, place: int) -> None:
    """At the right end of a line: the colour of the contributor's bars, and what it earned."""
    beside = axes.get_yaxis_transform()
    box = Rectangle(
        (1.005, place - 0.28), 0.022, 0.56, transform=beside, clip_on=False,
        facecolor=row.colour, hatch=row.pattern, edgecolor="white", linewidth=0.5,
    )  # fmt: skip
    axes.add_patch(box)
    paid = sum(seat.paid for each in rounds for seat in each.seats if seat.worker in row.workers)
    axes.text(1.035, place, f"{paid / AIOS:,.2f} AIOS", transform=beside, va="center", color=INK)


def _marks(rounds: Sequence[RoundView], row: Row) -> Iterator[tuple[int, str]]:
    """Number of the round, and the mark. Of those who share a row, the worst one counts."""
    order = list(MARKS)
    for each in rounds:
        marks = [mark_of(seat) for seat in each.seats if seat.worker in row.workers]
        known = [mark for mark in marks if mark is not None]
        if known:
            yield each.round, max(known, key=order.index)
