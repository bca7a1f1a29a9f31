"""No vote costs a bond, unless the validator gets the same result again in fresh processes.

A library may let a result depend on its process, as through the order of a hash table. An honest
worker would then differ from its audit. Only a result that convicts somebody is confirmed, so the
audit of honest work costs nothing more.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, Final

import trio

from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid, Trait
from p2p_aios.ledger.compute.windows import CHECK_S_MAX
from p2p_aios.ledger.schedule import Due
from p2p_aios.node.work.gateway import CALL_S, Inputs
from p2p_aios.node.work.kinds import Tools
from p2p_aios.types.gateway import Answered, WorkAnswer, WorkRequest
from p2p_aios.types.job_work import RepeatAfresh
from p2p_aios.units import Hash, Height

FRESH_PROCESSES: Final = 3
"""One is always asked. The others are left out if the vote could come too late with them."""
SPARE_TIMES: Final = 4
"""A further repeat begins only while so many times the duration of the last one are left."""


@dataclass(frozen=True, slots=True)
class Conviction:
    """A result of the validator that differs from what a worker or an agent has signed."""

    case: Hash
    """Names the disputed work. It stays the same if the duty is tried again."""
    request: WorkRequest
    inputs: Inputs
    expected: type[WorkAnswer]
    answered: Answered[Any] | None
    """As `ask_if_fit` gives it."""


async def confirm(tools: Tools, conviction: Conviction, deadline: Height) -> None:
    """Return only if fresh processes give the same answer and blobs. Call it within a slot.

    deadline: the last height for the vote.
    Raises Invalid(`result_unrepeatable`), and as `Calculator.ask`.
    """
    # Without a mark, a duty could be tried again until its repeats agree by chance.
    mark = sha256(b"unrepeatable" + conviction.case)
    if tools.findings.find(mark) or not await _is_repeated(tools, conviction, deadline):
        tools.findings.keep(mark, True)
        why = "this work has other results in other processes, so nobody is convicted of it"
        raise Invalid("result_unrepeatable", why)


async def ask_if_fit[A: WorkAnswer](
    tools: Tools, request: WorkRequest, expected: type[A], inputs: Inputs, time_s: float = CALL_S
) -> Answered[A] | None:
    """As `Calculator.ask`, but None if the inputs do not fit, so that nobody has a result."""
    try:
        return await tools.calculator.ask(request, expected, inputs, time_s)
    except Invalid as fault:
        if not fault.has(Trait.UNFIT):
            raise  # Such as a gateway of another version. That must not cost the worker its bond.
        return None


def find_deadline(dues: Iterable[Due], id: Hash) -> Height:
    """Find the deadline of a case in the index of the open ones. That of another has passed."""
    return next((due.height for due in dues if due.id == id), Height(0))


def time_to_confirm_s(tools: Tools, deadline: Height) -> int:
    """Find how long a repeat may take. It may use most of the time that audits leave for votes."""
    return int(min(max(CALL_S, 0.9 * _time_left_s(tools, deadline)), CHECK_S_MAX))


async def _is_repeated(tools: Tools, conviction: Conviction, deadline: Height) -> bool:
    request, expected = RepeatAfresh(conviction.request), conviction.expected
    for _ in range(FRESH_PROCESSES):
        begun_s, time_s = trio.current_time(), time_to_confirm_s(tools, deadline)
        again = await ask_if_fit(tools, request, expected, conviction.inputs, time_s)
        if again != conviction.answered:
            return False
        if SPARE_TIMES * (trio.current_time() - begun_s) > _time_left_s(tools, deadline):
            break
    return True


def _time_left_s(tools: Tools, deadline: Height) -> float:
    return (deadline - tools.chain.tip.height) * tools.chain.params.block_interval_ms / 1000
