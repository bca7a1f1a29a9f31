"""Calls for transactions: sign, submit and wait."""

from collections import OrderedDict
from collections.abc import Awaitable, Sequence
from pathlib import Path
from typing import Final, TypeVar

import trio

from p2p_aios.codec import schema
from p2p_aios.crypto.keys import KeyPair, address_of, format_address
from p2p_aios.errors import AiosError, Invalid, Trait, Unavailable
from p2p_aios.ledger.activation.queries import ChaptersView, list_chapters
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.money.queries import AccountView
from p2p_aios.ledger.query import NoParameters
from p2p_aios.ledger.rulebook import Rulebook
from p2p_aios.ledger.signing import Tariff
from p2p_aios.mempool.backlog import is_overload
from p2p_aios.sdk.calls import Calls
from p2p_aios.sdk.failover import PAUSE_S_FIRST, hint_s
from p2p_aios.sdk.origin import Origin
from p2p_aios.sdk.reading import ChainReader, PlainReader
from p2p_aios.sdk.sender import Sender
from p2p_aios.types.action import Action
from p2p_aios.types.contracts import CAUSES, INIT, ContractFailed
from p2p_aios.types.genesis import Genesis
from p2p_aios.types.receipt import SUCCESS
from p2p_aios.types.transaction import Transaction
from p2p_aios.types.views import TransactionState, TransactionStatus
from p2p_aios.units import Address, Hash

WAIT_S_MAX: Final = 15
"""Longest single `tx.wait`. For a longer wait, it is called again."""
SENDERS_MAX: Final = 1024
"""Number of accounts whose nonces are kept."""
SENT_MAX: Final = 4096
"""Number of submitted transactions that are kept. They are submitted again if a node has forgotten
them."""
FORGOTTEN_PAUSE_S: Final = 0.2
OVERLOAD_S_MAX: Final = 30
"""For how long a transaction is offered again to a node that is overloaded."""


T = TypeVar("T")


class Transactions:
    """The methods `tx.*`, and one sender for each account for which the client signs."""

    def __init__(
        self,
        calls: Calls,
        origin: Origin,
        reader: ChainReader,
        outboxes: Path | None,
        rulebook: Rulebook = RULEBOOK,
    ) -> None:
        """outboxes: see `sdk.outbox`."""
        self._calls = calls
        self._origin = origin
        self._reader = reader
        self._outboxes = outboxes
        self._rulebook = rulebook
        self._senders: dict[Address, Sender] = {}
        self._sent: OrderedDict[Hash, bytes] = OrderedDict()
        self._proven_chapters: ChaptersView | None = None

    async def chain(self) -> tuple[Hash, Genesis]:
        return await self._origin.find()

    async def account(self, address: Address) -> AccountView:
        return await self._reader.account(address, None)

    async def submit(
        self, raw: bytes, replaces: Hash | None = None, method: str = "tx.submit"
    ) -> Hash:
        """Submit an encoded transaction. Returns its id. `method` is `tx.submit` or another name
        for it.

        Raises Invalid(`nonce_taken`) if another transaction of the account waits with the same
        nonce, unless `replaces` is the id of that one.
        """
        params = {"raw": raw.hex()} | ({} if replaces is None else {"replaces": replaces.hex()})
        attempts, begun_s = _Attempts(), trio.current_time()
        while True:
            try:
                answer = await self._calls.nodes.ask(
                    lambda node: attempts.note(node.call(method, params))
                )
                break
            except AiosError as refusal:
                if not await self._wait_for_room([refusal], begun_s):
                    attempts.mark(refusal)
                    raise
        id: Hash = self._calls.read(Hash, answer)
        self._remember(id, raw)
        return id

    def _remember(self, id: Hash, raw: bytes) -> None:
        self._sent[id] = raw
        if len(self._sent) > SENT_MAX:
            self._sent.popitem(last=False)

    async def submit_all(self, raws: Sequence[bytes]) -> list[Hash | AiosError]:
        """Submit transactions in one batch. Returns the id or the error of each, in the same
        order."""
        attempts, begun_s = _Attempts(), trio.current_time()
        results = await self._submit_batch(raws, attempts)
        while await self._wait_for_room(results, begun_s):
            # Not only those with `overloaded`: the others may have missed their nonces.
            refused = [at for at, result in enumerate(results) if isinstance(result, AiosError)]
            try:
                again = await self._submit_batch([raws[at] for at in refused], attempts)
            except AiosError as fault:  # The caller must still learn which were accepted.
                attempts.mark(fault)
                again = [fault.again() for _ in refused]
            for at, result in zip(refused, again, strict=True):
                results[at] = result
        return results

    async def _submit_batch(
        self, raws: Sequence[bytes], attempts: "_Attempts"
    ) -> list[Hash | AiosError]:
        calls = [("tx.submit", {"raw": raw.hex()}) for raw in raws]
        answers = await self._calls.nodes.ask(lambda node: attempts.note(node.batch(calls)))
        results: list[Hash | AiosError] = [
            each if isinstance(each, AiosError) else self._calls.read(Hash, each)
            for each in answers
        ]
        for raw, result in zip(raws, results, strict=True):
            if isinstance(result, AiosError):
                attempts.mark(result)
            else:
                self._remember(result, raw)
        return results

    async def _wait_for_room(self, results: Sequence[Hash | AiosError], begun_s: float) -> bool:
        """Pause if the node was overloaded. Returns whether to submit again.

        A client with a single try never waits.
        """
        if self._calls.nodes.tries == 1 or trio.current_time() > begun_s + OVERLOAD_S_MAX:
            return False
        for result in results:
            if isinstance(result, Unavailable) and is_overload(result):
                await trio.sleep(max(PAUSE_S_FIRST, hint_s(result)))
                return True
        return False

    async def transaction(self, id: Hash) -> TransactionStatus:
        """State and receipt of a transaction."""
        return await self._reader.transaction("tx.get", id)

    async def wait(self, id: Hash, timeout_s: float = 30) -> TransactionStatus:
        """Wait until the transaction is final.

        Raises Invalid(`transaction_replaced`, `transaction_expired`) if it can never be included.
        It costs nothing then. Raises Unavailable(`transaction_pending`) after the time-out.
        """
        deadline = trio.current_time() + timeout_s
        while True:
            left_s = max(0.0, min(WAIT_S_MAX, deadline - trio.current_time()))
            timeout_ms = int(left_s * 1000)
            try:
                status = await self._reader.transaction("tx.wait", id, timeout_ms=timeout_ms)
                if status.state is TransactionState.FINALIZED:
                    return status
                require_possible(status)
            except Invalid as fault:
                if not fault.has(Trait.ELSEWHERE) or id not in self._sent:
                    raise
                await self._bring_back(id)
                await trio.sleep(FORGOTTEN_PAUSE_S)
            if trio.current_time() >= deadline:
                raise Unavailable(
                    "transaction_pending",
                    f"{id.hex()} is not final after {timeout_s:g} s; it may become final later",
                )

    async def _bring_back(self, id: Hash) -> None:
        """Submit a transaction again that the node does not have.

        Raises Invalid: `transaction_replaced`, `transaction_expired`.
        """
        try:
            await self.submit(self._sent[id])
        except AiosError as refusal:
            if refusal.has(Trait.PAST):
                is_replaced = refusal.has(Trait.OUTRUN)
                raise (_replaced(id, None) if is_replaced else _expired(id)) from None
            if refusal.has(Trait.OUTRUN):
                # Earlier transactions of the account are missing there as well.
                body = schema.decode(Transaction, self._sent[id]).body
                if (sender := self._senders.get(address_of(body.sender))) is not None:
                    await sender.bring()

    def sender(self, key: KeyPair) -> Sender:
        """The sender for the account of `key`. It counts the nonces of this account."""
        if len(self._senders) >= SENDERS_MAX:
            self._senders.pop(next(iter(self._senders)))
        return self._senders.setdefault(
            key.address, Sender(self, key, self._outboxes, self._find_tariff)
        )

    async def _find_tariff(self, action: Action) -> Tariff:
        """The fees of the active rules, and of adopted ones that begin with the next epoch."""
        if self._rulebook.has_one_fee(action):
            return self._rulebook.fee_min
        chapters = await PlainReader(self._calls).read(list_chapters, NoParameters(), None)
        if self._reader.trusted and chapters != self._proven_chapters:
            # Only a change is proven, because that takes a proof for each validator.
            chapters = await self._reader.read(list_chapters, NoParameters(), None)
            self._proven_chapters = chapters
        now = {dated.edition.chapter: dated.edition for dated in chapters.active}
        due = (dated.edition for dated in chapters.coming if dated.epoch < chapters.epoch_min)
        soon = now | {edition.chapter: edition for edition in due}
        return lambda params, size_bytes, action: max(
            self._rulebook.fee_min(params, size_bytes, action, tuple(editions.values()))
            for editions in (now, soon)
        )


def require_success(status: TransactionStatus) -> None:
    """Raises Invalid with the code of a receipt that is not `ok`."""
    if status.receipt is None or status.receipt.code == SUCCESS:
        return
    told = (
        f"transaction {status.id.hex()} was included at height {status.height} but failed; "
        "only its fee was taken"
    )
    for event in status.receipt.events:
        if isinstance(event, ContractFailed):
            raise explain_failure(event, f". The {told}")
    raise Invalid(status.receipt.code, told)


def explain_failure(failure: ContractFailed, more: str = "") -> Invalid:
    """The error that names the call of a contract, and why it has failed."""
    calls = [f"`{call.method}` of {format_address(call.contract)}" for call in failure.calls]
    if failure.calls[0].method == INIT:
        calls[0] = f"`{INIT}`"
    cause = CAUSES.get(failure.cause, failure.cause)
    said = f': "{failure.message}"' if failure.message else ""
    message = f"in {', called by '.join(reversed(calls))}: {cause}{said}{more}"
    return Invalid(failure.cause, message, failure=schema.to_json(failure))


class _Attempts:
    """Keeps track of whether a node may have accepted a transaction without an answer."""

    def __init__(self) -> None:
        self._is_open = False

    async def note(self, asked: Awaitable[T]) -> T:
        try:
            return await asked
        except Unavailable as fault:
            self._is_open |= fault.has(Trait.UNDECIDED)
            raise

    def mark(self, refusal: AiosError) -> None:
        """Mark the error if this is so. Then the caller does not sign again."""
        if self._is_open:
            refusal.mark(Trait.UNDECIDED)


def require_possible(status: TransactionStatus) -> None:
    """Raises Invalid: `transaction_replaced`, `transaction_expired`."""
    if status.state is TransactionState.VOID:
        is_replaced = status.replaced_by is not None
        raise _replaced(status.id, status.replaced_by) if is_replaced else _expired(status.id)


def _replaced(id: Hash, replaced_by: Hash | None) -> Invalid:
    other = "another transaction" if replaced_by is None else replaced_by.hex()
    return Invalid(
        "transaction_replaced",
        f"{id.hex()} will never be included, and cost nothing: {other} has used its nonce; "
        "send it again if you still want it",
        Trait.LATER,
    )


def _expired(id: Hash) -> Invalid:
    return Invalid(
        "transaction_expired",
        f"{id.hex()} was not included in time and cost nothing; send it again",
        Trait.LATER,
    )
