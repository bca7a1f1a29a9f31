"""The result of the demo, for programs and for people."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from statistics import fmean

from rich.console import Console
from rich.panel import Panel
from rich.table import Table
from rich.text import Text

from p2p_aios.system.terminal import escape
from p2p_aios.units import AIOS, Address
from testnet.demo.checks import Findings
from testnet.demo.progress import Progress
from testnet.folder.digits import TEST_ROWS
from testnet.folder.layout import WorkerPlan
from testnet.quantiles import median, quantile


@dataclass(frozen=True, slots=True)
class DemoFigures:
    """Last line of `aios testnet demo --json`. Each name ends with its unit."""

    blocks: int
    block_interval_p50_ms: float | None
    """By the timestamps of headers."""
    block_arrival_p50_ms: float | None
    """By the client's clock."""
    finality_p50_ms: float | None
    """From submitting a transfer to hearing that it is final."""
    finality_p99_ms: float | None
    transfers: int
    rounds: int
    """Settled."""
    rounds_voided: int
    round_p50_ms: float | None
    """From opening to settlement."""
    phase_blocks: dict[str, float]
    """Mean number of blocks of each phase of a settled round."""
    accuracy: float | None
    """0..1 on all test rows, after the last settled round."""
    central_accuracy: float
    honest_accuracy: float | None
    """Of the same model, trained by the honest contributors alone. None if all are honest."""
    verified: bool
    """Whether an independent recomputation of one round gave what the chain has."""
    supply_ok: bool
    chains_equal: bool
    """Whether all nodes have the same block at every height."""
    rewards_aios: dict[str, float]
    honest_paid: float | None
    """0..1: share of the honest updates that were paid. None if no round was settled."""
    hostile_income: float | None
    """Mean income of a hostile contributor, as a share of an honest one's. None without any."""
    setup_s: float
    total_s: float


def figures_of(
    progress: Progress,
    findings: Findings,
    workers: Mapping[Address, WorkerPlan],
    setup_s: float,
    total_s: float,
) -> DemoFigures:
    return DemoFigures(
        blocks=progress.blocks,
        block_interval_p50_ms=median(progress.intervals_ms),
        block_arrival_p50_ms=_tenths(median(progress.arrivals_ms)),
        finality_p50_ms=_tenths(median(progress.finality_ms)),
        finality_p99_ms=_tenths(quantile(progress.finality_ms, 0.99)),
        transfers=len(progress.finality_ms),
        rounds=len(progress.rounds),
        rounds_voided=progress.voided,
        round_p50_ms=median([settled.took_ms for settled in progress.rounds]),
        phase_blocks=_phase_blocks(progress),
        accuracy=findings.accuracy,
        central_accuracy=findings.central_accuracy,
        honest_accuracy=findings.honest_accuracy,
        verified=findings.is_verified,
        supply_ok=not findings.supply,
        chains_equal=not findings.chains,
        rewards_aios={
            name_of(worker): progress.reward_of(address) / AIOS
            for address, worker in workers.items()
        },
        honest_paid=_paid_share(progress, workers),
        hostile_income=_hostile_income(progress, workers),
        setup_s=round(setup_s, 1),
        total_s=round(total_s, 1),
    )


def name_of(worker: WorkerPlan) -> str:
    """As the demo shows it."""
    return f"{worker.name} (hostile)" if worker.is_hostile else worker.name


def shortfalls(figures: DemoFigures, findings: Findings, rounds: int) -> tuple[str, ...]:
    """Problems of the demo, as text."""
    found = [f"round {findings.verified_round}: {each}" for each in findings.verification]
    found += [f"supply: {each}" for each in findings.supply]
    found += [f"chain: {each}" for each in findings.chains]
    if figures.rounds < rounds:
        found.append(f"only {figures.rounds} of {rounds} rounds were settled")
    if findings.verified_round is None:
        found.append("no round was settled, so none could be checked")
    return tuple(found)


def tell(
    console: Console,
    figures: DemoFigures,
    findings: Findings,
    problems: tuple[str, ...],
    round_rows: int,
) -> None:
    """Print the result and the problems. round_rows: on how many rows a round was scored."""
    table = Table.grid(padding=(0, 2))
    table.add_column(style="dim")
    table.add_column()
    accuracy = "–" if figures.accuracy is None else f"{figures.accuracy:.2%}"
    central = f"{figures.central_accuracy:.2%}"
    table.add_row("accuracy", f"{accuracy} (the same model, trained in one place: {central})")
    if figures.honest_accuracy is not None:
        table.add_row("", f"{figures.honest_accuracy:.2%} if only the honest ones had trained")
    if round_rows < TEST_ROWS:
        table.add_row(
            "", f"on all {TEST_ROWS} test rows; each round above used only {round_rows} of them"
        )
    table.add_row("rounds", f"{figures.rounds}, with a median of {_ms(figures.round_p50_ms)}")
    phases = ", ".join(f"{phase} {blocks:g}" for phase, blocks in figures.phase_blocks.items())
    table.add_row("", f"blocks of each phase: {phases}")
    table.add_row("blocks", f"{figures.blocks}, one every {_ms(figures.block_interval_p50_ms)}")
    table.add_row(
        "transfers",
        f"{figures.transfers}, half of them final within {_ms(figures.finality_p50_ms)}, "
        f"99 % within {_ms(figures.finality_p99_ms)}",
    )
    rewards = ", ".join(f"{name} {paid:,.2f}" for name, paid in figures.rewards_aios.items())
    table.add_row("rewards", f"{rewards} AIOS")
    if figures.honest_paid is not None:
        table.add_row("", f"{figures.honest_paid:.0%} of the honest updates were paid")
    if figures.hostile_income is not None:
        table.add_row("", f"a hostile one got {figures.hostile_income:.1%} of an honest income")
    table.add_row(
        "verified",
        verdict(figures.verified, f"round {findings.verified_round}, calculated again"),
    )
    table.add_row("supply", verdict(figures.supply_ok, "sum of all accounts"))
    table.add_row("chains", verdict(figures.chains_equal, "equal blocks on all nodes"))
    table.add_row(
        "time", f"{figures.total_s:.0f} s, of which {figures.setup_s:.0f} s to start the network"
    )
    console.print(Panel(table, title="result", border_style="red" if problems else "green"))
    for problem in problems:
        console.print(verdict(False, problem))


def tell_end(console: Console, problems: Sequence[str], good: str, total_s: float) -> None:
    """Print the problems of a story, or else what it has shown."""
    for problem in problems:
        console.print(verdict(False, problem))
    if not problems:
        console.print(verdict(True, good))
    console.print(f"{total_s:.0f} s in all", highlight=False)


def _phase_blocks(progress: Progress) -> dict[str, float]:
    lengths: dict[str, list[int]] = {}
    for settled in progress.rounds:
        for phase, blocks in settled.phases.items():
            lengths.setdefault(phase, []).append(blocks)
    return {phase: round(fmean(blocks), 1) for phase, blocks in lengths.items()}


def _paid_share(progress: Progress, workers: Mapping[Address, WorkerPlan]) -> float | None:
    payments = [
        outcome.paid
        for settled in progress.rounds
        for address, outcome in settled.outcomes.items()
        if address in workers and not workers[address].is_hostile
    ]
    return sum(paid > 0 for paid in payments) / len(payments) if payments else None


def _hostile_income(progress: Progress, workers: Mapping[Address, WorkerPlan]) -> float | None:
    incomes: dict[bool, list[int]] = {True: [], False: []}
    for address, worker in workers.items():
        incomes[worker.is_hostile].append(progress.reward_of(address))
    if not incomes[True] or not sum(incomes[False]):
        return None
    return fmean(incomes[True]) / fmean(incomes[False])


def verdict(is_good: bool, what: str) -> Text:
    return Text.assemble(("✓", "green") if is_good else ("✗", "red"), f" {escape(what)}")


def _tenths(value: float | None) -> float | None:
    return None if value is None else round(value, 1)


def _ms(value: float | None) -> str:
    return "–" if value is None else f"{value:,.0f} ms"
