"""`aios learn follow`: prints the rounds of a task, with who earned what, and why."""

import textwrap
from typing import TYPE_CHECKING, Final

from p2p_aios.cli.shell.display import emit, score_text, short_address
from p2p_aios.cli.shell.session import current
from p2p_aios.ledger.learning.queries import RoundView, TaskView
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.types.learning_events import RoundSettled, RoundVoided, TaskFinished
from p2p_aios.types.views import PAGE_MAX
from p2p_aios.units import AIOS, Amount, Hash, format_amount

if TYPE_CHECKING:
    from p2p_aios.sdk.client import Client

LOOK_S: Final = 5.0
"""Longest wait for an event. After that, the task is requested again."""
CLOSED: Final = (RoundPhase.SETTLED, RoundPhase.VOIDED)
NAMED_MAX: Final = 5
"""Contributors that are named on a line."""


async def follow_task(client: "Client", id: Hash) -> TaskView:
    """Print all rounds of a task when they are closed. Returns the task when it has ended."""
    # Imported here, because help and completion do not need trio.
    import trio

    kinds = [kind.__name__ for kind in (RoundSettled, RoundVoided, TaskFinished)]
    # Subscribe before the first request, so that the end of a round is never missed.
    async with client.subscribe_events(kinds, id.hex()) as events:
        told = 0
        while True:
            task = await client.task(id)
            told = await _tell_closed(client, id, told)
            if task.is_finished:
                _tell_end(task, told)
                return task
            with trio.move_on_after(LOOK_S):
                await anext(events)


async def _tell_closed(client: "Client", id: Hash, told: int) -> int:
    """Print closed rounds from `told` on. Returns the number of the first open round."""
    while True:
        page = await client.rounds(id, told)
        for each in page:
            if each.phase not in CLOSED:
                return told
            _tell_round(each)
            told = each.round + 1
        if len(page) < PAGE_MAX:
            return told


def _tell_round(round: RoundView) -> None:
    if current().is_json:
        emit(round)
        return
    if round.score is None or round.phase is RoundPhase.VOIDED:
        result = f"no new model: {round.code}"
    else:
        result = score_text(round.score)
    paid = [seat.paid for seat in round.seats if seat.paid]
    if paid:
        total = format_amount(Amount(sum(paid)))
        result += f", {total} AIOS for {len(paid)} of {len(round.seats)} contributors"
    print(f"{round.closed:>8}  round {round.round}: {result}")
    print(textwrap.indent(_incomes(round), " " * 10), flush=True)


def _incomes(round: RoundView) -> str:
    """A line for each reason, with the contributors and their payments."""
    groups: dict[str, list[str]] = {}
    for seat in sorted(round.seats, key=lambda seat: -seat.paid):
        paid = f" {seat.paid / AIOS:,.2f}" if seat.paid else ""
        groups.setdefault(seat.reason or "", []).append(short_address(seat.worker) + paid)
    return "\n".join(f"{code}: {_some(entries)}" for code, entries in groups.items())


def _some(entries: list[str]) -> str:
    rest = len(entries) - NAMED_MAX
    return ", ".join(entries[:NAMED_MAX]) + (f" and {rest} others" if rest > 0 else "")


def _tell_end(task: TaskView, told: int) -> None:
    if current().is_json:
        return
    asked = task.specification.rounds
    early = "" if told == asked else f" after {told} of {asked} rounds"
    if task.score is None:
        # Its model is still the base model.
        print(f"finished{early}: no round was settled, so there is no trained model")
        return
    print(f"finished{early}; `aios model export {task.id.hex()} -o FOLDER` saves the model")
