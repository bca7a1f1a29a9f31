"""The text and the tables of the soak in the report."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Any, Final

from compute.export import markup
from testnet.lab.qa.results import TrialFindings
from testnet.lab.qa.soak.cast import KEPT_STATES, PARAMS
from testnet.lab.qa.soak.faults import HOLD_S_MAX, SHIFT_S, SoakFault
from testnet.lab.qa.soak.sampling import GROWTH_MAX, JUDGED_S_MIN, compare_quarters

INTRODUCTION: Final = f"""Four validators, two workers on Ray, three sites and two hubs serve
    transfers, public and confidential batches, trainings, studies and chats. An epoch has
    {PARAMS.epoch_blocks} blocks. Nodes keep {KEPT_STATES} states, and blocks and blobs for
    {PARAMS.challenge_blocks} blocks. Faults of up to {HOLD_S_MAX} s strike one validator, one
    worker and one other host at a time, but never `node-0`, `ann`, `north`, `south` and `hub-0`. A
    clock is wrong by {SHIFT_S} s. *Recovery* lasts from the end of a fault until a validator votes
    at the tip, a worker has delivered a new part, a site has answered a study, or a hub answers. So
    it includes the wait for work. Memory is the proportional set size (PSS), and *heap* is the
    memory that is no file. The disk is that of a host's folders. In a run of at least
    {JUDGED_S_MIN:,} s, the mean heap and open files of a process in the last quarter may be
    {GROWTH_MAX} times those in the second. A shorter run only shows the ratios, because its
    programs still warm up."""


def summarize(result: TrialFindings) -> str:
    figures, faults = result.figures, len(result.series.get("faults", ()))
    told = f"{faults:,} faults in {figures['soaked_s'] / 60:,.0f} minutes"
    return f"{told}, {sum(figures['losses'].values()):,} losses" if "losses" in figures else told


def write_findings(result: TrialFindings) -> list[str]:
    """Write the tables. There are none if the network has not started."""
    figures = result.figures
    if "soaked_s" not in figures:
        return []
    counts = {
        **figures.get("losses", {}),
        **{f"rounds that succeeded: {name}": count for name, count in figures["done"].items()},
        "parts paid": figures["paid_parts"],
        "epochs": figures["epochs"],
        **{f"times that new {it} expired": n for it, n in figures["turnovers"].items()},
    }
    errors = sorted(figures["errors"].items())
    tables = (
        _table(("what", "count"), ((name, f"{count:,}") for name, count in counts.items())),
        _fault_table(result.series.get("faults", ())),
        _table(("error after which a user tried again", "count"), errors),
        _growth_table(result),
    )
    return [table for table in tables if table]


def _fault_table(faults: Sequence[dict[str, Any]]) -> str:
    recoveries = defaultdict(list)
    for row in faults:
        recoveries[SoakFault(row["harm"], row["host"], row["kind"]).title].append(row["recovery_s"])
    rows = []
    for title, times in sorted(recoveries.items()):
        measured = [seconds for seconds in times if seconds is not None]
        rows.append((title, len(times), f"{max(measured):.0f}" if measured else "-"))
    return _table(("fault", "count", "longest recovery, s"), rows)


def _growth_table(result: TrialFindings) -> str:
    def compare(means: tuple[float, float]) -> str:
        second, last = means
        return f"{second:.1f} → {last:.1f} ({last / second:.2f})" if second else "-"

    return _table(
        ("second → last quarter (ratio)", "memory, MiB", "heap, MiB", "open files", "threads"),
        (
            (it.name, *map(compare, (it.memory_mib, it.heap_mib, it.files, it.threads)))
            for it in sorted(compare_quarters(result), key=lambda growth: growth.name)
        ),
    )


def _table(heads: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    cells = [[str(cell) for cell in row] for row in rows]
    return markup.table([list(heads), *cells]) if cells else ""
