"""Writes the results of trials as a page in Markdown."""

import re
from collections.abc import Callable, Collection, Iterable, Sequence
from importlib import metadata
from textwrap import fill
from typing import Any, Final

from compute.export import markup
from p2p_aios.system.terminal import escape
from testnet.lab.qa import faults, market, speed, workers
from testnet.lab.qa.catalogue import SCENARIOS, SOAK, TRIALS, results_of
from testnet.lab.qa.load import ACCOUNTS
from testnet.lab.qa.plots import condition_of, plot_file
from testnet.lab.qa.results import TrialFindings
from testnet.lab.qa.soak import report as soak
from testnet.lab.qa.soak.plots import PLOTS

LIBRARIES: Final = ("libp2p", "trio", "lmdb")
TEXT_COLUMNS: Final = 110
_METHOD: Final = f"""\
Each trial starts a new chain, with a block every 500 ms. Each node is `aios node run` on a host of
its own: a network namespace, linked to the others by a router. The router delays, loses or blocks
packets. All hosts share the processors, the disk and the clock of one machine. So figures under
load, and for many validators, show the limits of this machine too.

About {ACCOUNTS:,} accounts send transfers at a fixed rate, each to one of the nodes, over links
without faults. The *latency* of a transfer is the time from when it was due until its block was
final on this node. It includes the wait for the sender's next batch (up to 100 ms) and for the next
block. A transfer that is lost is sent again.

The *finality* of a block is the time from its timestamp until a node has written it to its disk as
final. Each block counts once for each node. The timestamp is the leader's slot, and the leader does
not propose before it. So a leader that is late makes this figure worse, never better.

A trial passes if its invariants hold. Speed decides this only under overload."""
_INTRODUCTIONS: Final = {
    "throughput": f"""Four validators get more and more transfers. A rate is sustained if
        {speed.SUSTAINED_SHARE:.0%} of it become final in the same time. Then the trial offers
        twice and four times the highest such rate. *Quickly* means a median of at most
        {speed.REFUSAL_MS_MAX:,} ms. Before each rate, the backlog is emptied.""",
    "finality": f"""Links without delay, and {speed.LIGHT_PER_S} transfers a second. *Cores* is the
        processor time that all nodes use in each second.""",
    "delay": f"""Four validators, and {speed.LIGHT_PER_S} transfers a second. Finality takes three
        messages in a row: the proposal, and two votes. So it needs at least three one-way delays.
        `ping` measures the real round trip: before the nodes start, and while they work.""",
    "loss": """As with delay, but the router also drops packets by chance, in both directions.""",
    "partition": f"""Four validators get {faults.LOAD_PER_S} transfers a second. The router drops
        all packets between two sides: first two against two, then three against one. *Recovery*
        lasts until every node has finalized a block that is dated after the end of the fault.""",
    "kills": """Under the same load, SIGKILL ends one validator, then two, then all four. Recovery
        counts from the new start of the processes.""",
    "wipe": """Under the same load, a validator is killed, loses its folder `data` with the journal
        of its votes, and starts again at once. Then another one is killed, so that the chain goes
        on only if the first one votes. In `wipe-checkpoint`, it starts from a snapshot.""",
    "story": """Four organisations found a network, with 20 ms between their hosts. A node and a
        contributor join from behind a NAT. They train a model. Then the validators restart
        one by one, with the same program, and adopt a chapter. All use commands of the manual.""",
    "workers": f"""A testnet is opened to other hosts, with {workers.DELAY_MS} ms for each packet.
        Two workers join by invitation, one from behind a NAT, and each starts Ray with one core.
        A client orders a job as JSON. During a batch, one worker gets a second machine, which is
        then switched off.""",
    "confidential": f"""A buyer and two workers use three nodes that are no validators, with default
        settings, without a token, and with {market.DELAY_MS} ms for each packet of up to 9 kB.
        *Canaries* are known bytes of a job. The trial searches all nodes for them, raw, in hex and
        in base64. In the end, it orders the same job in public, where it must find them all.
        `compare` embeds texts with MiniLM, and counts all programs and links. The table of nodes
        is about `flood`, during which a folder also grows by the chain.""",
    "private": """One clinic founds a private network, and invites three sites and a researcher,
        who asks for a study. One site can reach only a squid that demands a password. Another
        approves after the study's deadline would have passed, and is removed in the end. Meanwhile,
        a stranger who has the genesis asks the RPC, and runs a node of its own.""",
    "upgrade": f"""An earlier release makes a chain, and runs its four validators. While they get
        {faults.LOAD_PER_S} transfers a second, this program replaces one after the other. Then
        they vote for the newest chapters, with `aios chapter upgrade`.""",
    SOAK: soak.INTRODUCTION,
}


def write_page(results: Sequence[TrialFindings], plots: Collection[str]) -> str:
    """results: at least one. plots: names of the files that exist."""
    parts = ["# Quality assurance", _wrap(_opening(results)), "## Verdicts", _verdicts(results)]
    parts += [*_violations(results), "## Method", *map(_wrap, _METHOD.split("\n\n"))]
    for scenario in SCENARIOS:
        if own := results_of(scenario, results):
            parts += [f"## {scenario.capitalize()}", _wrap(_INTRODUCTIONS[scenario])]
            names = dict.fromkeys([scenario, *(result.trial for result in own)])
            if scenario == SOAK:
                parts += soak.write_findings(own[0])
                names |= dict.fromkeys(PLOTS)
            parts += [f"![Plot of {n}]({plot_file(n)})" for n in names if plot_file(n) in plots]
            parts += [*_tables(own), _wrap(_invariants(own))]
    return "\n\n".join(parts) + "\n"


def summary_of(result: TrialFindings) -> str:
    """The main figure of a trial."""
    figures = result.figures
    if "final_max_per_s" in figures:
        return f"finalizes up to {figures['final_max_per_s']:,} transfers/s"
    if (ms := figures.get("finality_p50_ms")) is not None:
        return f"median finality {ms:,} ms"
    if recoveries := result.series.get("recoveries"):
        return f"recovers within {max(row['recovery_s'] for row in recoveries)} s"
    if "version_before" in figures:
        return f"from AIOS {figures['version_before']}"
    if "held_bytes" in figures:
        held, rows = (_number(figures[name] / 1e6) for name in ("held_bytes", "rows_bytes"))
        return f"a node holds at most {held} of {rows} MB"
    if "soaked_s" in figures:
        return soak.summarize(result)
    if "accuracy" in figures:
        return f"accuracy {figures['accuracy']:.1%}"
    return ""


def meets_target(result: TrialFindings) -> bool | None:
    """None if the target for finality does not apply to this trial."""
    figures = result.figures
    if not figures.get("delay_ms") or figures["loss_percent"]:
        return None
    ms = figures["finality_p50_ms"]
    return ms is not None and ms <= speed.bound_ms(figures["delay_ms"])


def _opening(results: Sequence[TrialFindings]) -> str:
    machine = results[-1].machine
    libraries = ", ".join(f"{name} {metadata.version(name)}" for name in LIBRARIES)
    passed = sum(result.has_passed for result in results)
    missing = [trial for trial in TRIALS if trial not in {result.trial for result in results}]
    return (
        f"`aios testnet qa` has written this page on {machine['day']}, on {machine['cpu']} with "
        f"{machine['cores']} cores and {machine['memory_mb'] / 1024:.0f} GiB: AIOS "
        f"{machine['aios']}, Python {machine['python']}, {libraries}, {machine['system']}. "
        f"**{passed} of {len(results)} trials have passed.**"
        + (f" Not run: {', '.join(missing)}." if missing else "")
    )


def _verdicts(results: Sequence[TrialFindings]) -> str:
    return _table(
        results,
        {
            "trial": lambda result: result.trial,
            "verdict": lambda result: "passed" if result.has_passed else "**failed**",
            "main figure": summary_of,
            "`--seconds`": lambda result: f"{result.seconds:g}",
            "took, s": lambda result: _number(result.took_s),
            "load average before": lambda result: _number(result.machine["load_1min"], 1),
        },
    )


def _violations(results: Sequence[TrialFindings]) -> list[str]:
    lines = [
        f"- **{result.trial}** violates *{invariant}*: {_code(violation)}"
        for result in results
        for invariant, violation in result.checks.items()
        if violation
    ]
    return ["\n".join(lines)] if lines else []


def _invariants(results: Sequence[TrialFindings]) -> str:
    names = dict.fromkeys(name for result in results for name in result.checks)
    violated = {name for result in results for name, how in result.checks.items() if how}
    return f"Checked: {'; '.join(f'{n} (**violated**)' if n in violated else n for n in names)}."


def _tables(results: Sequence[TrialFindings]) -> list[str]:
    def rows(series: str) -> list[Any]:
        return [row for result in results for row in result.series.get(series, ())]

    tables = [
        _throughput_table(rows("steps")),
        _finality_table([result for result in results if "finality_p50_ms" in result.figures]),
        _table(
            rows("recoveries"),
            {"after": lambda row: row["after"], "recovery, s": lambda row: str(row["recovery_s"])},
        ),
        _table(
            rows("story"),
            {
                "step": lambda row: row["step"],
                "took, s": lambda row: _number(row["took_s"]),
                "outcome": lambda row: row["outcome"],
            },
        ),
        _table(
            rows("holdings"),
            {
                "node": lambda row: row["node"],
                "has held blobs": lambda row: "yes" if row["has_blobs"] else "no",
                "peak growth, MB: folder": lambda row: _number(row["disk_bytes"] / 1e6),
                "memory": lambda row: _number(row["memory_mb"]),
                "traffic, MB": lambda row: _number(row["traffic_bytes"] / 1e6),
            },
        ),
    ]
    return [table for table in tables if table]


def _throughput_table(steps: Sequence[dict[str, Any]]) -> str:
    return _table(
        steps,
        {
            "offered/s": lambda step: _number(step["offered_per_s"]),
            "final/s": lambda step: _number(step["final_per_s"]),
            "sustained": lambda step: "yes" if speed.is_sustained(step) else "no",
            "latency, ms: median / 95 %": lambda step: _pair(step, "latency"),
            "refused/s": lambda step: _number(step.get("refused_per_s")),
            "refusal, ms": lambda step: _pair(step, "refusal"),
            "cores that the nodes use": lambda step: _number(step["cores"], 2),
            "largest node, MB": lambda step: _number(step["rss_mb"]),
        },
    )


def _finality_table(results: Sequence[TrialFindings]) -> str:
    columns: dict[str, Callable[[TrialFindings], str]] = {
        "": condition_of,
        "finality, ms: median / 95 %": lambda result: _pair(result.figures, "finality"),
        "cores": lambda result: _number(result.figures["cores"], 2),
        "latency": lambda result: _pair(result.figures, "latency"),
        "blocks/s": lambda result: _number(result.figures["blocks_per_s"], 1),
        "round trip": lambda result: _pair(result.figures, "round_trip", 1),
        "idle round trip": lambda result: _number(result.figures["idle_round_trip_p50_ms"], 1),
        "pings lost": lambda result: "{pings_lost} of {pings}".format_map(result.figures),
    }
    if any(result.figures["delay_by"] for result in results):
        columns["delayed by"] = lambda result: result.figures["delay_by"]
    return _table(results, columns)


def _table(rows: Iterable[Any], columns: dict[str, Callable[[Any], str]]) -> str:
    """Empty without rows."""
    cells = [[cell(row).replace("|", "\\|") for cell in columns.values()] for row in rows]
    return markup.table([list(columns), *cells]) if cells else ""


def _pair(figures: dict[str, Any], name: str, digits: int = 0) -> str:
    return " / ".join(_number(figures.get(f"{name}_p{percent}_ms"), digits) for percent in (50, 95))


def _number(value: float | None, digits: int = 0) -> str:
    return "-" if value is None else f"{value:,.{digits}f}"


def _code(text: str) -> str:
    """Text from a log stays text."""
    return "`" + escape(" ".join(text.split())).replace("`", "'") + "`"


def _wrap(text: str) -> str:
    words = re.sub(r"(?<=\d)%", " %", " ".join(text.split()))
    return fill(words, TEXT_COLUMNS, break_on_hyphens=False, break_long_words=False)
