"""The plots of the soak: its course, and what each process has held over time."""

from collections import Counter, defaultdict
from collections.abc import Sequence
from typing import Any, Final

from matplotlib import colormaps
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.lines import Line2D
from matplotlib.patches import Patch
from matplotlib.ticker import MaxNLocator

from p2p_aios.system.pictures import INK
from testnet.lab.qa.results import TrialFindings
from testnet.lab.qa.soak.cast import Role
from testnet.lab.qa.soak.faults import Harm
from testnet.lab.qa.soak.sampling import ProcessSample, samples_by_process

PLOTS: Final = {f"soak-{role}s": role for role in Role}
"""The names of the plots of processes."""
WIDTH_INCHES: Final = 12.0
ROW_INCHES: Final = 1.9
MEASURES: Final = {"heap_mib": "memory (heap), MiB", "files": "open files", "threads": "threads"}
HARM_COLOURS: Final = {
    Harm.KILL: "#d62728",
    Harm.PAUSE: "#ff9f1c",
    Harm.DISK: "#7b3294",
    Harm.ADDRESS: "#008837",
    Harm.AHEAD: "#0571b0",
    Harm.BEHIND: "#5ab4d6",
}
HEADROOM: Final = 1.1


def draw_soak(result: TrialFindings) -> dict[str, Figure]:
    """Draw the figures, by their names. There are none without samples."""
    if not result.series.get("disks") or not result.series.get("heights"):
        return {}
    return {"soak": _draw_course(result)} | {
        name: _draw_role(result, role) for name, role in PLOTS.items()
    }


def _draw_course(result: TrialFindings) -> Figure:
    faults, rounds = (result.series.get(name, []) for name in ("faults", "rounds"))
    hosts = sorted({fault["host"] for fault in faults} | {buyer for buyer, *_ in rounds})
    figure = Figure(figsize=(WIDTH_INCHES, 5), layout="constrained")
    chain, lanes = figure.subplots(2, 1, sharex=True, height_ratios=(1, 2))
    seconds, heights = zip(*result.series["heights"], strict=True)
    chain.plot([at_s / 60 for at_s in seconds], heights, color=INK)
    chain.set(ylabel="finalized height", ylim=(0, None))
    for buyer, begun_s, ended_s in rounds:
        lanes.barh(hosts.index(buyer), (ended_s - begun_s) / 60, 0.4, begun_s / 60, color="#cccccc")
    for fault in faults:
        colour, place = HARM_COLOURS[fault["harm"]], hosts.index(fault["host"])
        lanes.barh(place, fault["hold_s"] / 60, 0.8, fault["at_s"] / 60, color=colour, ec=colour)
    lanes.set_yticks(range(len(hosts)), hosts)
    lanes.set(xlabel="minutes", xlim=(0, None))
    keys = [*_key_faults(faults, 1), Patch(color="#cccccc", label="a job or study")]
    figure.legend(handles=keys, frameon=False, loc="outside lower center", ncols=len(keys))
    return figure


def _draw_role(result: TrialFindings, role: Role) -> Figure:
    """Draw a row for each host, in which each process is a line, with the faults behind them."""
    disks = defaultdict(list)
    for at_s, host, its_role, mib in result.series["disks"]:
        if its_role == role:
            disks[host].append((at_s / 60, mib))
    processes = [samples for samples in samples_by_process(result) if samples[0].host in disks]
    faults = [fault for fault in result.series.get("faults", ()) if fault["host"] in disks]
    colours = _choose_colours(processes)
    figure = Figure(figsize=(WIDTH_INCHES, 1 + ROW_INCHES * len(disks)), layout="constrained")
    grid = figure.subplots(len(disks), 4, sharex=True, sharey="col", squeeze=False)
    for (host, sizes), row in zip(disks.items(), grid, strict=True):
        for samples in (samples for samples in processes if samples[0].host == host):
            minutes, colour = [sample.at_s / 60 for sample in samples], colours[samples[-1].kind]
            for axes, measure in zip(row[:-1], MEASURES, strict=True):
                values = [getattr(sample, measure) for sample in samples]
                axes.plot(minutes, values, "-" if samples[1:] else ".", color=colour, lw=1.2, ms=2)
        row[-1].plot(*zip(*sizes, strict=True), color=INK, lw=1.2)
        row[0].set_ylabel(host, fontweight="bold")
        for axes in row:
            _mark_faults(axes, [fault for fault in faults if fault["host"] == host])
    titles = *MEASURES.values(), "disk of the host, MiB"
    for top, bottom, title in zip(grid[0], grid[-1], titles, strict=True):
        top.set(title=title, xlim=(0, None), ylim=(0, max(1, HEADROOM * top.get_ylim()[1])))
        top.yaxis.set_major_locator(MaxNLocator(5, integer=True))
        bottom.set_xlabel("minutes")
    keys = [Line2D([], [], color=colour, label=kind) for kind, colour in colours.items()]
    handles = [*keys, *_key_faults(faults, 0.3)]
    figure.legend(handles=handles, frameon=False, loc="outside lower center", ncols=8)
    return figure


def _choose_colours(processes: Sequence[Sequence[ProcessSample]]) -> dict[str, Any]:
    """Give the strong colours to the kinds that are seen most."""
    seen = Counter(samples[-1].kind for samples in processes for _ in samples)
    palette = colormaps["tab20"]
    return {
        kind: palette((2 * number + number // 10) % 20)
        for number, (kind, _) in enumerate(seen.most_common())
    }


def _mark_faults(axes: Axes, faults: Sequence[dict[str, Any]]) -> None:
    for fault in faults:
        begun, ended = fault["at_s"] / 60, (fault["at_s"] + fault["hold_s"]) / 60
        axes.axvspan(begun, ended, color=HARM_COLOURS[fault["harm"]], alpha=0.3, lw=0.8)


def _key_faults(faults: Sequence[dict[str, Any]], alpha: float) -> list[Patch]:
    harms = {fault["harm"] for fault in faults}
    return [Patch(color=HARM_COLOURS[it], alpha=alpha, label=it) for it in Harm if it in harms]
