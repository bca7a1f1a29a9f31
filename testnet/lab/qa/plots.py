"""The plots of the report."""

import math
from collections import Counter
from collections.abc import Sequence
from itertools import pairwise
from typing import Final

from matplotlib import rc_context
from matplotlib.figure import Figure

from p2p_aios.system.pictures import INK, STYLE, encode_figure
from testnet.lab.qa.catalogue import SOAK, results_of
from testnet.lab.qa.results import TrialFindings
from testnet.lab.qa.soak.plots import draw_soak
from testnet.lab.qa.speed import DELAYS_TO_FINALITY, MARGIN_MS, bound_ms

WIDTH_INCHES: Final = 8.0
DPI: Final = 110
SAME_MOMENT_S: Final = 0.2
"""Of events that are so close, only the last gets a label."""
GREY: Final = "#777777"
FINALITY: Final = "from the proposal to finality, ms"


def plot_file(name: str) -> str:
    """name: of a scenario, or of a trial with a timeline."""
    return f"qa-{name}.png"


def draw_plots(results: Sequence[TrialFindings]) -> dict[str, bytes]:
    """Files by their names. There is none for a trial that has measured nothing."""
    with rc_context(STYLE):
        figures = {r.trial: _throughput(r) for r in results if r.series.get("steps")}
        figures |= {r.trial: _timeline(r) for r in results if r.series.get("blocks")}
        for scenario in ("finality", "delay", "loss"):
            measured = [r for r in results_of(scenario, results) if r.series.get("finality_ms")]
            if measured:
                figures[scenario] = _distributions(measured)
        for result in results_of(SOAK, results):
            figures |= draw_soak(result)
        return {plot_file(name): encode_figure(f, "png", DPI) for name, f in figures.items()}


def _throughput(result: TrialFindings) -> Figure:
    figure = Figure(figsize=(WIDTH_INCHES, 3.2), layout="constrained")
    rates, waits = figure.subplots(1, 2, sharex=True)
    steps = result.series["steps"]
    offered = [step["offered_per_s"] for step in steps]
    rates.plot([0, offered[-1]], [0, offered[-1]], ":", color=GREY, label="all that is offered")
    rates.plot(offered, [step["final_per_s"] for step in steps], "o-", label="final")
    refused = [step.get("refused_per_s", 0) for step in steps]
    rates.plot(offered, refused, "o-", label="refused")
    rates.set_ylabel("transfers per second")
    for key, label in (("latency_p50_ms", "median"), ("latency_p95_ms", "95th percentile")):
        waits.plot(offered, [step[key] and step[key] / 1000 for step in steps], "o-", label=label)
    waits.set_ylabel("from sending to finality, s")
    for axes in (rates, waits):
        axes.set(xlabel="offered transfers per second", xlim=(0, None), ylim=(0, None))
        axes.legend(frameon=False, loc="upper left")
    return figure


def _distributions(results: Sequence[TrialFindings]) -> Figure:
    """Cumulative, so that the median is where a curve crosses the middle."""
    figure = Figure(figsize=(WIDTH_INCHES, 3.2), layout="constrained")
    axes = figure.subplots()
    for result in results:
        axes.ecdf(result.series["finality_ms"], label=condition_of(result))
    for delay_ms in sorted({result.figures["delay_ms"] for result in results} - {0}):
        bound = bound_ms(delay_ms)
        axes.axvline(bound, color=INK, linestyle="--", linewidth=1)
        text = f"{DELAYS_TO_FINALITY} \N{MULTIPLICATION SIGN} {delay_ms} + {MARGIN_MS} ms"
        axes.text(bound, 1.02, text, ha="center", transform=axes.get_xaxis_transform())
    axes.axhline(0.5, color=GREY, linestyle=":", linewidth=1)
    axes.set(xlabel=FINALITY, ylabel="share of the blocks", xlim=(0, None))
    axes.set_yticks([0, 0.25, 0.5, 0.75, 1], ["0", "25 %", "median", "75 %", "100 %"])
    figure.legend(frameon=False, loc="outside lower center", ncols=len(results))
    return figure


def condition_of(result: TrialFindings) -> str:
    """What distinguishes a measurement of finality from the others."""
    figures = result.figures
    if figures["loss_percent"]:
        return f"{figures['delay_ms']} ms, {figures['loss_percent']} % loss"
    if figures["delay_ms"]:
        return f"{figures['delay_ms']} ms"
    return f"{figures['validators']} validators"


def _timeline(result: TrialFindings) -> Figure:
    blocks = result.series["blocks"]
    hosts = [*dict.fromkeys(host for host, *_ in blocks)]
    carried = Counter[int]()
    for host, at_s, _, transactions in blocks:
        carried[int(at_s)] += transactions * (host == hosts[0])
    figure = Figure(figsize=(WIDTH_INCHES, 4.4), layout="constrained")
    heights, rates = figure.subplots(2, 1, sharex=True, height_ratios=(3, 1))
    for number, host in enumerate(hosts):
        points = [(at_s, height) for name, at_s, height, _ in blocks if name == host]
        # Each line is thinner than the one below it, so that all stay visible where they agree.
        width = 1 + 1.1 * (len(hosts) - 1 - number)
        heights.step(*zip(*points, strict=True), where="post", label=host, linewidth=width)
    heights.set_ylabel("finalized height")
    rates.bar(list(carried), list(carried.values()), width=1, align="edge", color=GREY)
    rates.set(xlabel="seconds", ylabel=f"transactions/s\non {hosts[0]}", xlim=(0, None))
    events = result.series.get("events", [])
    for (at_s, event), (next_s, _) in pairwise([*events, (math.inf, "")]):
        if next_s - at_s < SAME_MOMENT_S:
            continue
        for axes in (heights, rates):
            axes.axvline(at_s, color=INK, linestyle=":", linewidth=0.8)
        above = heights.get_xaxis_transform()
        heights.text(at_s, 1.02, event, rotation=60, rotation_mode="anchor", transform=above)
    figure.legend(frameon=False, loc="outside lower center", ncols=len(hosts))
    return figure
