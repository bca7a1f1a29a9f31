"""Shows how long work goes: its events as text or JSON, and bars on a terminal."""

import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING, Final

from p2p_aios.cli.shell.display import emit_json
from p2p_aios.cli.shell.session import current
from p2p_aios.progress import LongStep, ProgressEvent, describe_duration
from p2p_aios.system.phases import LINE_S, PhaseProgress, ticking
from p2p_aios.system.terminal import escape, say

if TYPE_CHECKING:
    from rich.progress import Progress, ProgressColumn

_SHOWN: Final = threading.Lock()
"""Held while there is a bar: two would write over each other."""


@contextmanager
def open_phases(first: str) -> Iterator[PhaseProgress]:
    """Show the phases of long work on stderr: as a bar on a terminal, and else as a few lines.

    A thread does that, so that work which waits, or cannot report, is not silent either.
    """
    progress = PhaseProgress(first)

    def follow() -> None:
        if bar is None:
            progress.log()
        else:
            text = escape(progress.describe())
            bar.update(bar.task_ids[0], description=text, completed=progress.phase.share)

    with _open_bar(_phase_columns) as bar:
        if bar is not None:
            bar.add_task(first, total=1.0)
        with ticking(follow):
            yield progress


def print_progress(event: ProgressEvent, *, is_aside: bool = False, with_text: bool = True) -> None:
    """Print an event as its text, or with `--json` as one line of JSON.

    is_aside: the text goes to stderr, apart from the result. with_text: the JSON has it, too.
    """
    if current().is_json:
        text = {"text": event.text} if with_text else {}
        emit_json({"event": event.event, **text, **event.figures})
    elif event.text:
        say(event.text, is_aside=is_aside)


@contextmanager
def open_progress(what: str) -> Iterator[Callable[[float], None]]:
    """Shows on stderr which share of the work is done, 0 to 1, until the context ends.

    Shows nothing to programs: with `--json`, or where stderr is no terminal. Nor does it if this is
    a part of some work that has a bar already. But without a terminal, a `LongStep` gets lines.
    """
    if isinstance(what, LongStep) and not current().is_json and not sys.stderr.isatty():
        yield _begin_lines(what)
        return
    with _open_bar(_share_columns) as bar:
        if bar is None:
            yield lambda _: None
            return
        task = bar.add_task(escape(what), total=1.0)
        yield lambda share: bar.update(task, completed=share)


@contextmanager
def open_steps() -> Iterator[Callable[[str, float], None]]:
    """A bar for the step that the SDK has named last."""
    shown: dict[str, Callable[[float], None]] = {}

    def show(step: str, share: float) -> None:
        if step not in shown:
            bar.close()
            shown.clear()
            shown[step] = bar.enter_context(open_progress(step))
        shown[step](share)

    with ExitStack() as bar:
        yield show


@contextmanager
def open_row_progress(what: str) -> Iterator[Callable[[int, int], None]]:
    """As `open_progress`, for rows: shows how many are done, how many a second, and the time left.

    The function that it gives is called with the rows that are done, and about how many there are.
    """
    with _open_bar(_row_columns) as bar:
        if bar is None:
            yield lambda *_: None
            return
        task = bar.add_task(escape(what), total=None, speed=0.0)

        def report(done: int, expected: int) -> None:
            speed = bar.tasks[task].speed or 0.0
            bar.update(task, completed=done, total=max(done, expected), speed=speed)

        yield report


def _begin_lines(what: str) -> Callable[[float], None]:
    say(what, is_aside=True)
    told_s, told_share = time.monotonic(), None

    def report(share: float) -> None:
        nonlocal told_s, told_share
        spent_s = time.monotonic() - told_s
        if told_share is None:  # A download may go on from the middle.
            told_share = share
        elif spent_s >= LINE_S and told_share < share < 1:
            wait = describe_duration(spent_s * (1 - share) / (share - told_share))
            say(f"{what}: {100 * share:.0f} %, about {wait} left", is_aside=True)
            told_s, told_share = told_s + spent_s, share

    return report


@contextmanager
def _open_bar(columns: Callable[[], list["ProgressColumn"]]) -> Iterator["Progress | None"]:
    is_for_people = not current().is_json and sys.stderr.isatty()
    if not is_for_people or not _SHOWN.acquire(blocking=False):
        yield None
        return
    # Imported here: programs need not wait for it.
    from rich.progress import Progress

    from p2p_aios.cli.shell.console import TextConsole

    try:
        with Progress(*columns(), console=TextConsole(stderr=True), transient=True) as bar:
            yield bar
    finally:
        _SHOWN.release()


def _share_columns() -> list["ProgressColumn"]:
    from rich.progress import BarColumn, TaskProgressColumn, TextColumn, TimeRemainingColumn

    description = TextColumn("{task.description}", markup=False)
    return [description, BarColumn(), TaskProgressColumn(), TimeRemainingColumn()]


def _phase_columns() -> list["ProgressColumn"]:
    from rich.progress import BarColumn, TextColumn

    return [BarColumn(20), TextColumn("{task.description}", markup=False)]


def _row_columns() -> list["ProgressColumn"]:
    from rich.progress import BarColumn, TextColumn, TimeRemainingColumn

    return [
        TextColumn("{task.description}", markup=False),
        BarColumn(),
        TextColumn("{task.completed:,.0f} rows, {task.fields[speed]:,.0f} rows/s, left:"),
        TimeRemainingColumn(),
    ]
