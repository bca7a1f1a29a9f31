"""`curve.png` of a model folder: the loss and each metric by round, with the best round marked."""

from collections.abc import Sequence
from io import BytesIO
from typing import Final

from matplotlib.figure import Figure
from matplotlib.ticker import MaxNLocator

from compute.export.descriptions import metrics_of, title_of
from compute.export.manifest import RoundWeights

ROUNDS_MARKED: Final = 60
"""With more rounds, the lines have no points."""
LINE, BEST = "#0b3c5d", "#e69f00"


def draw_curve(settled: Sequence[RoundWeights], best: RoundWeights) -> bytes:
    """settled: the weights after each settled round."""
    metrics = {weights.round: metrics_of(weights) for weights in settled}
    names = list(metrics[best.round])
    figure = Figure(figsize=(max(5, 2.8 * len(names)), 2.9), layout="constrained")
    for axes, name in zip(figure.subplots(1, len(names), squeeze=False)[0], names, strict=True):
        line = {number: values[name] for number, values in metrics.items() if name in values}
        marker = "." if len(line) <= ROUNDS_MARKED else ""
        axes.plot(list(line), list(line.values()), color=LINE, marker=marker)
        (star,) = axes.plot(best.round, line[best.round], "*", color=BEST, markersize=14)
        axes.set_title(title_of(name), loc="left", parse_math=False)
        axes.set_xlabel("round")
        axes.xaxis.set_major_locator(MaxNLocator(5, integer=True, min_n_ticks=1))
        axes.spines[["top", "right"]].set_visible(False)
        axes.grid(axis="y", color="#e5e5e5")
    label = f"the best weights, from round {best.round}"
    figure.legend([star], [label], loc="outside lower center", frameon=False)
    output = BytesIO()
    figure.savefig(output, format="png", dpi=120)
    return output.getvalue()
