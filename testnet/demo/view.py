"""Shows the progress of the demo: a live screen on a terminal, or plain lines."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Final, Protocol

from rich.columns import Columns
from rich.console import Console, Group, RenderableType
from rich.live import Live
from rich.panel import Panel
from rich.table import Table
from rich.text import Text

from compute.export.descriptions import REASONS
from p2p_aios.types.learning import Reason
from p2p_aios.units import AIOS, Address
from testnet.demo.progress import Progress, SeatPay, SettledRound
from testnet.quantiles import median, quantile

REFRESH_PER_S: Final = 4
ROUNDS_SHOWN: Final = 8
BARS: Final = "▁▂▃▄▅▆▇█"
NOTES_SHOWN: Final = 4


class DemoView(Protocol):
    """Shows what happens."""

    def note(self, text: str) -> None:
        """Show a step. A repeated text is shown once."""
        ...

    def doing(self, text: str) -> None:
        """Show what is being done, until something else is shown."""
        ...

    def tell(self, text: str) -> None:
        """Show a result. It stays on the screen."""
        ...

    def refresh(self) -> None:
        """Update the view after the progress has changed."""
        ...


class Screen:
    """The live screen."""

    def __init__(self, progress: Progress, names: Mapping[Address, str], rounds: int) -> None:
        self._progress = progress
        self._names = names
        self._rounds = rounds
        self._notes: list[str] = []
        self.live: Live | None = None

    def note(self, text: str) -> None:
        if self._notes[-1:] != [text]:
            self._notes = [*self._notes[1 - NOTES_SHOWN :], text]
            self.refresh()

    def doing(self, text: str) -> None:
        self.note(f"{text} …")

    def tell(self, text: str) -> None:
        if self.live is not None:
            self._notes = []
            self.live.console.print(text, highlight=False, markup=False, soft_wrap=True)
            self.refresh()

    def refresh(self) -> None:
        if self.live is not None:
            self.live.update(self.render())

    def render(self) -> RenderableType:
        parts: list[RenderableType] = [
            Text("\n".join(self._notes[:-1]), style="dim"),
            Text(self._notes[-1] if self._notes else "", style="bold"),
        ]
        if self._progress.height:
            chain = Panel(chain_table(self._progress), title="chain", border_style="cyan")
            learning = Panel(self._learning(), title="learning", border_style="green")
            rewards = Panel(
                rewards_table(self._progress, self._names), title="rewards", border_style="yellow"
            )
            parts.append(Columns([chain, learning, rewards]))
            for last in self._progress.rounds[-1:]:
                parts += (Text(line, style="dim") for line in explain_unpaid(last))
        return Group(*parts)

    def _learning(self) -> RenderableType:
        rounds = self._progress.rounds
        line = Text(f"{len(rounds)} of {self._rounds} rounds   ")
        line.append(sparkline([settled.accuracy for settled in rounds]), style="green")
        return Group(line, rounds_table(rounds[-ROUNDS_SHOWN:]))


class Lines:
    """Prints one line for each event, for logs and pipes."""

    def __init__(
        self, console: Console, progress: Progress, names: Mapping[Address, str], rounds: int
    ) -> None:
        self._console = console
        self._progress = progress
        self._names = names
        self._rounds = rounds
        self._last = ""
        self._told = 0
        """Number of rounds that were printed."""
        self._explained: set[str] = set()

    def note(self, text: str) -> None:
        if text != self._last:
            self._console.print(text, highlight=False, markup=False, soft_wrap=True)
            self._last = text

    def doing(self, text: str) -> None:
        """A line cannot be taken back."""

    def tell(self, text: str) -> None:
        self.note(text)

    def refresh(self) -> None:
        for settled in self._progress.rounds[self._told :]:
            self._tell(settled)
        self._told = len(self._progress.rounds)

    def _tell(self, settled: SettledRound) -> None:
        progress = self._progress
        self.note(
            f"round {settled.number} ({settled.number + 1} of {self._rounds} done): "
            f"accuracy {settled.accuracy:.2%}, "
            f"{settled.contributors} updates, {settled.took_ms / 1000:.1f} s; "
            f"height {progress.height}, a block every {_ms(median(progress.intervals_ms))}, "
            f"transfers final after {_ms(median(progress.finality_ms))}"
        )
        earned = [
            f"{name} {pay_text(outcome)}"
            for address, name in self._names.items()
            if (outcome := settled.outcomes.get(address)) is not None
        ]
        if earned:
            self.note(f"  paid in AIOS: {', '.join(earned)}")
            for line in explain_unpaid(settled):
                if line not in self._explained:
                    self._explained.add(line)
                    self.note(f"    {line}")


@contextmanager
def open_view(
    console: Console, progress: Progress, names: Mapping[Address, str], rounds: int
) -> Iterator[DemoView]:
    """A live screen if `console` is a terminal, else plain lines."""
    if not console.is_terminal:
        yield Lines(console, progress, names, rounds)
        return
    screen = Screen(progress, names, rounds)
    with Live(
        screen.render(), console=console, refresh_per_second=REFRESH_PER_S, transient=False
    ) as live:
        screen.live = live
        yield screen


def chain_table(progress: Progress) -> Table:
    table = _pairs()
    table.add_row("height", f"{progress.height:,}")
    table.add_row("epoch", f"{progress.epoch}")
    table.add_row("block interval", _ms(median(progress.intervals_ms)))
    table.add_row("finality, median", _ms(median(progress.finality_ms)))
    table.add_row("finality, 99 %", _ms(quantile(progress.finality_ms, 0.99)))
    table.add_row("transfers", f"{len(progress.finality_ms):,}")
    return table


def rounds_table(rounds: Sequence[SettledRound]) -> Table:
    table = Table(box=None, pad_edge=False)
    for heading in ("round", "accuracy", "loss", "updates", "took"):
        table.add_column(heading, justify="right", header_style="dim")
    for settled in rounds:
        table.add_row(
            f"{settled.number}",
            f"{settled.accuracy:.2%}",
            f"{mean_loss(settled):.3f}",
            f"{settled.contributors}",
            f"{settled.took_ms / 1000:.1f} s",
        )
    return table


def rewards_table(progress: Progress, names: Mapping[Address, str]) -> Table:
    """What the addresses in `names` earned in AIOS: in all, and in the last round, with the reason
    if it was nothing."""
    table = Table(box=None, pad_edge=False)
    table.add_column("", style="dim")
    for heading in ("in all", "last round"):
        table.add_column(heading, justify="right", header_style="dim")
    last = progress.rounds[-1].outcomes if progress.rounds else {}
    for address, name in names.items():
        outcome = last.get(address)
        table.add_row(
            name,
            f"{progress.reward_of(address) / AIOS:,.2f}",
            "–" if outcome is None else Text(pay_text(outcome), "" if outcome.paid else "red"),
        )
    table.add_row("epochs settled", f"{progress.epochs_settled}", style="dim")
    return table


def pay_text(outcome: SeatPay) -> str:
    """What a contributor earned in a round, or why it was nothing."""
    has_reason = not outcome.paid and outcome.code != Reason.EARNED.code
    return outcome.code if has_reason else f"{outcome.paid / AIOS:,.2f}"


def explain_unpaid(settled: SettledRound) -> list[str]:
    """A line for each reason that `pay_text` gives in this round."""
    shown = dict.fromkeys(map(pay_text, settled.outcomes.values()))
    return [f"{code}: {REASONS[code]}" for code in shown if code in REASONS]


def mean_loss(settled: SettledRound) -> float:
    """Mean cross-entropy per row."""
    return settled.score.loss / (1 << 24) / max(1, settled.score.rows)


def sparkline(values: Sequence[float]) -> str:
    """Accuracies as bars, from the lowest one to 1."""
    if not values:
        return ""
    least = min(values)
    span = max(1.0 - least, 1e-9)
    return "".join(BARS[int((value - least) / span * (len(BARS) - 1))] for value in values)


def _pairs() -> Table:
    table = Table.grid(padding=(0, 2))
    table.add_column(style="dim")
    table.add_column(justify="right")
    return table


def _ms(value: float | None) -> str:
    return "–" if value is None else f"{value:.0f} ms"
