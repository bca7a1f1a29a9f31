"""`python -m tests.toy.program NODE.toml`: a node that follows one chapter more than AIOS."""

import sys
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import ClassVar, Final

from p2p_aios.ledger.activation.chapter import ACTIVATION
from p2p_aios.ledger.chapters import CHAPTERS
from p2p_aios.ledger.rulebook import Rulebook
from p2p_aios.ledger.state import State, StateReader
from p2p_aios.node.program import WORK, NodeProgram
from p2p_aios.node.run import run_node
from p2p_aios.node.work.kinds import DutyKind, Seen, Source, Tools
from p2p_aios.units import Address, Amount, Hash
from tests.toy.greetings import GREETINGS, OPEN, TOY, AnswerGreeting, Greeting


@dataclass(frozen=True, slots=True)
class AnswerDuty:
    guest: Address
    worker: ClassVar[None] = None


def list_open(reader: StateReader) -> Iterable[tuple[bytes, Greeting]]:
    state = State(reader)
    waiting = state.get(OPEN)  # there is none before the chapter is active
    guests = waiting.guests if waiting else ()
    return [(guest, state.require(GREETINGS, guest)) for guest in guests]


def find(seen: Seen[Greeting]) -> Iterable[AnswerDuty]:
    return () if seen.record.host is not None else (AnswerDuty(seen.record.guest),)


async def perform(tools: Tools, duty: AnswerDuty) -> Hash:
    return await tools.transactions.submit_own(tools.key, AnswerGreeting(duty.guest), Amount(0))


ANSWERS: Final = DutyKind(
    AnswerDuty,
    "answer",
    Source(GREETINGS, list_open),
    find,
    perform,
    needs_gateway=False,
)
BOOK: Final = Rulebook(ACTIVATION, (*CHAPTERS, TOY))
PROGRAM: Final = NodeProgram(BOOK, (*WORK, ANSWERS), rpc_module="tests.toy.rpc")

if __name__ == "__main__":
    run_node(Path(sys.argv[1]), PROGRAM)
