"""`tx.*`: submit a transaction and get its result."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Annotated, Any, Final

import trio

from p2p_aios.codec.limits import Range
from p2p_aios.errors import AiosError, Invalid, Trait
from p2p_aios.rpc.chain.projection import decode_transaction
from p2p_aios.rpc.chain.running import Submission
from p2p_aios.rpc.jsonrpc.registry import Method, Service, method
from p2p_aios.types.transaction import RawTransaction
from p2p_aios.types.views import TransactionState, TransactionStatus
from p2p_aios.units import Hash

WAIT_MS_MAX: Final = 20_000
"""Longest time-out of `tx.wait`. To wait longer, call it again."""


@dataclass(frozen=True, slots=True)
class SubmitTransaction:
    raw: RawTransaction
    replaces: Hash | None = None
    """Id of the waiting transaction with the same nonce that this one replaces. The new fee must be
    at least a tenth higher."""


@dataclass(frozen=True, slots=True)
class GetTransaction:
    id: Hash


@dataclass(frozen=True, slots=True)
class WaitTransaction:
    id: Hash
    timeout_ms: Annotated[int, Range(0, WAIT_MS_MAX)] = WAIT_MS_MAX


async def check_ahead(service: Service, asked: Sequence[SubmitTransaction]) -> None:
    """Check the signatures of all transactions in a message, in a worker thread."""
    await service.backend.check_ahead(tuple(each.raw for each in asked))


async def submit_ahead(service: Service, asked: Sequence[SubmitTransaction]) -> AiosError | None:
    """Pass all transactions of a message to the node together. One by one takes much longer."""
    submissions = tuple(Submission(each.raw, each.replaces) for each in asked)
    return await service.backend.submit_ahead(submissions)


@method(
    "tx.submit", SubmitTransaction, Hash, needs_token=True, is_for_guests=True, prepare=submit_ahead
)
async def submit(service: Service, asked: SubmitTransaction) -> Hash:
    """Submit a signed transaction. Returns its id, or an error that says what is wrong with it."""
    return await service.backend.submit(asked.raw, asked.replaces)


@method("tx.get", GetTransaction, TransactionStatus)
async def get(service: Service, asked: GetTransaction) -> TransactionStatus:
    """A transaction with its state and its receipt."""
    status = await service.backend.transaction(asked.id)
    if status is None:
        raise await _unknown(service, asked.id)
    return status


@method("tx.wait", WaitTransaction, TransactionStatus)
async def wait(service: Service, asked: WaitTransaction) -> TransactionStatus:
    """Wait until a transaction is final or void, or until the time-out. Returns its state."""
    deadline = trio.current_time() + asked.timeout_ms / 1000
    published = service.feed.next_published()
    # If the time-out could end the first look, a final transaction would be called unknown.
    status = await service.backend.transaction(asked.id)
    with trio.move_on_at(deadline):
        while status is None or status.state is TransactionState.PENDING:
            await published.wait()
            published = service.feed.next_published()
            status = await service.backend.transaction(asked.id)
    if status is None:
        raise await _unknown(service, asked.id)
    return status


def submission_of[Kind](
    name: str, kind: type[Kind], result: Any, check: Callable[[Kind], None] = lambda _: None
) -> Method:
    """`tx.submit` with another name, for transactions whose action is a `kind`.

    Raises Invalid(`action_wrong`) for other actions, and as `check`, which gets the action.
    """

    async def handle(service: Service, asked: SubmitTransaction) -> Hash:
        action = decode_transaction(asked.raw, service.rulebook.vocabulary).body.action
        if type(action) is not kind:
            found = type(action)
            raise Invalid(
                "action_wrong",
                f"the transaction contains {found.__name__}, but {kind.__name__} is expected",
            )
        check(action)
        return await service.backend.submit(asked.raw, asked.replaces)

    handle.__doc__ = f"`tx.submit` for a transaction that contains {kind.__name__}."
    # Not `submit_ahead`, because the transaction may contain another action.
    build = method(
        name, SubmitTransaction, result, needs_token=True, is_for_guests=True, prepare=check_ahead
    )
    return build(handle)


async def _unknown(service: Service, id: Hash) -> Invalid:
    if (first := await service.backend.first_height()) > 1:
        return Invalid(
            "unknown_transaction",
            f"{id.hex()} is in no block from height {first} on, and does not wait here; it may be "
            "in an older block: ask a node that keeps all blocks",
            Trait.ELSEWHERE,
            first_height=first,
        )
    return Invalid(
        "unknown_transaction",
        f"{id.hex()} is not final and does not wait here; it may have expired",
        Trait.ELSEWHERE,
    )


METHODS: Final = (submit, get, wait)
