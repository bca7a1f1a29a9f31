"""`state.proof`, `block.proof` and `state.range`: what a client can check with a committee.

Programs use this to copy the state, or to add it up. Each range shows where the next one begins. So
the node remembers nothing between two calls, and a program can stop and continue later, also with
another node.
"""

from dataclasses import dataclass
from typing import Annotated, Final

from p2p_aios.codec.limits import Range
from p2p_aios.errors import Invalid
from p2p_aios.ledger.learning.records import ROUNDS, TASKS, round_key
from p2p_aios.ledger.money.records import ACCOUNTS
from p2p_aios.rpc.jsonrpc.registry import Service, method
from p2p_aios.types.learning import Round, TaskId
from p2p_aios.types.proof import RANGE_RECORDS_MAX, FinalityProof, StateKey, StateProof, StateRange
from p2p_aios.units import Address, Hash, Height


@dataclass(frozen=True, slots=True)
class ProveState:
    """Selects one record: an account, a task, a round of a task, or any key of the state."""

    account: Address | None = None
    task: TaskId | None = None
    round: Round | None = None
    """A round of `task`. None: the task itself."""
    key: StateKey | None = None
    height: Height | None = None
    """None: the last finalized block."""


@dataclass(frozen=True, slots=True)
class ProveBlock:
    height: Height | None = None
    """None: the last finalized block."""


@method("state.proof", ProveState, StateProof)
async def prove_state(service: Service, asked: ProveState) -> StateProof:
    """A record of the state at a height, with a proof that ends at a certificate."""
    return await service.backend.prove_state(_key(asked), asked.height)


@method("block.proof", ProveBlock, FinalityProof)
async def prove_block(service: Service, asked: ProveBlock) -> FinalityProof:
    """The header of a block, and the following ones up to one with a certificate."""
    return await service.backend.prove_block(asked.height)


def _key(asked: ProveState) -> bytes:
    named = [each for each in (asked.account, asked.task, asked.key) if each is not None]
    if len(named) != 1 or (asked.round is not None and asked.task is None):
        raise Invalid("params_invalid", "name one: an account, a task (with a round), or a key")
    if asked.account is not None:
        return ACCOUNTS.prefix + asked.account
    if asked.task is None:
        return named[0]
    if asked.round is None:
        return TASKS.prefix + asked.task
    return ROUNDS.prefix + round_key(asked.task, asked.round)


@dataclass(frozen=True, slots=True)
class ReadRange:
    height: Height
    """Reads the state after this block. Use the same height for all ranges."""
    first: Hash | None = None
    """Lowest path (the hash of a key) that may be in the range. None: from the beginning."""
    limit: Annotated[int, Range(1, RANGE_RECORDS_MAX)] = RANGE_RECORDS_MAX
    """Largest number of records. If they are large, the range has fewer."""
    contributions: bool = False
    """Reads the contributions. They have a trie of their own."""


@method("state.range", ReadRange, StateRange)
async def read_range(service: Service, asked: ReadRange) -> StateRange:
    """Consecutive records of the state at a height, with the proof that none is missing."""
    return await service.backend.state_range(
        asked.height, asked.first, asked.limit, asked.contributions
    )


METHODS: Final = (prove_state, prove_block, read_range)
