"""Signs and submits transactions of an account, even if other programs use it as well."""

import random
import secrets
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final, Protocol

import trio

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import AiosError, Invalid, Trait, Unavailable
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.money.queries import AccountView
from p2p_aios.ledger.signing import Tariff, expiry, lifetime, sign_action
from p2p_aios.mempool.entrance import replacement_fee
from p2p_aios.sdk.outbox import SENT_MAX, Outbox, Sent, outbox_file
from p2p_aios.types.action import Action
from p2p_aios.types.genesis import Genesis
from p2p_aios.types.transaction import SALT_MAX, CheckedTransaction
from p2p_aios.types.views import TransactionState, TransactionStatus
from p2p_aios.units import Address, Amount, Hash, Height

FRESH_S: Final = 2
"""Longest time for which a known height is used to calculate expiry heights.

It is short because blocks on demand come faster than the chain's interval says. A node accepts a
transaction with a single block left, which then expires if that block is already being made."""
SIGNINGS_MAX: Final = 64
"""How often an action is signed if other programs keep taking the account's next nonce."""
RIVAL_PAUSE_S: Final = 0.1
DECIDED_S_MAX: Final = 30.0
"""Longest wait for the result of a transaction that a node may have accepted without an answer."""
DECIDED_PAUSE_S: Final = 0.5


class SenderNode(Protocol):
    """The calls that a sender needs."""

    async def chain(self) -> tuple[Hash, Genesis]: ...

    async def account(self, address: Address) -> AccountView: ...

    async def transaction(self, id: Hash) -> TransactionStatus: ...

    async def submit(self, raw: bytes, replaces: Hash | None = None) -> Hash: ...

    async def submit_all(self, raws: Sequence[bytes]) -> list[Hash | AiosError]: ...


class Sender:
    """Sends the transactions of one account, each exactly once. Many can wait at the same time.

    It counts the nonces itself, and asks the node for the nonce after an error. If another program
    has used a nonce, it signs again with the next one. It never replaces a waiting transaction,
    except in `replace`.
    """

    def __init__(
        self,
        node: SenderNode,
        key: KeyPair,
        folder: Path | None = None,
        find_tariff: Callable[[Action], Awaitable[Tariff]] | None = None,
    ) -> None:
        """Programs that use the same `folder` take turns. See `sdk.outbox`.

        Without `find_tariff`, the fee is enough for every version of the rules.
        """
        self._find_tariff = find_tariff
        self._node = node
        self._key = key
        self._folder = folder
        self._outbox: Outbox | None = None
        self._left: Sent = {}
        """Content of the outbox after our last turn."""
        self._nonce: int | None = None
        self._height = Height(0)
        self._read_s = 0.0

    async def send(
        self,
        action: Action,
        *,
        fee: Amount | None = None,
        on_signed: Callable[[Hash], None] = lambda _id: None,
    ) -> Hash:
        """Submit one action. Returns the transaction's id.

        `on_signed` is called with each id before it is submitted. Only the last id is valid. Raises
        the error of the node. The next call then starts with the nonce from the node.
        """
        async with self._turn() as sent:
            return await self._send(sent, action, fee, lambda signed: on_signed(signed.id))

    async def send_recorded(
        self, action: Action, record: Callable[[CheckedTransaction], None]
    ) -> Hash:
        """As `send`. `record` gets each whole transaction before it is submitted."""
        async with self._turn() as sent:
            return await self._send(sent, action, None, record)

    async def send_all(self, actions: Sequence[Action]) -> list[Hash]:
        """Submit actions in one batch. Returns the ids of the transactions.

        They are included in this order, unless another program sends from the account at the same
        time.

        Raises the first error. The actions before it are submitted.
        """
        async with self._turn() as sent:
            signed = []
            for action in actions:
                signed.append(await self._sign(sent, action, None))
                self._nonce = signed[-1].body.nonce + 1
            try:
                results = await self._node.submit_all([each.raw for each in signed])
            except AiosError:
                self._nonce = None
                raise
            ids: list[Hash] = []
            for each, result in zip(signed, results, strict=True):
                if not isinstance(result, AiosError):
                    sent[each.body.nonce] = each.raw
                    ids.append(result)
                    continue
                self._nonce = None
                if not (result.has(Trait.OUTRUN) or await self._was_signed_late(each, result)):
                    raise result
                if result.has(Trait.UNDECIDED) and await self._submit(sent, each, is_open=True):
                    ids.append(each.id)
                else:
                    ids.append(await self._send(sent, each.body.action, None))
            return ids

    async def replace(self, id: Hash, action: Action, *, fee: Amount | None = None) -> Hash:
        """Replace a waiting transaction of this account with another action. Returns the new id.

        By default, the new fee is at least a tenth higher than the old one. Raises
        Invalid(`not_replaceable`), and as `send`.
        """
        async with self._turn() as sent:
            status = await self._node.transaction(id)
            old = status.transaction.body
            if status.state is not TransactionState.PENDING or old.sender != self._key.public_key:
                is_ours = old.sender == self._key.public_key
                why = f"is {status.state.name.lower()}" if is_ours else "is another account's"
                raise Invalid("not_replaceable", f"{id.hex()} {why}; nothing was sent")
            signed = await self._sign_at(old.nonce, action, fee)
            least = replacement_fee(old.fee)
            if fee is None and signed.body.fee < least:
                signed = await self._sign_at(old.nonce, action, least)
            await self._node.submit(signed.raw, id)
            sent[old.nonce] = signed.raw
            return signed.id

    async def bring(self) -> None:
        """Submit earlier transactions again if the node does not have them."""
        async with self._turn() as sent:
            await self._bring(sent)

    @asynccontextmanager
    async def _turn(self) -> AsyncIterator[Sent]:
        if self._outbox is None:
            chain_id, _ = await self._node.chain()
            account = self._key.address
            file = self._folder and outbox_file(self._folder, chain_id, account)
            self._outbox = self._outbox or Outbox(file)
        async with self._outbox.open() as sent:
            if sent != self._left:
                # Another program has sent meanwhile.
                self._nonce = None
            try:
                yield sent
            finally:
                self._left = dict(sent)

    async def _send(
        self,
        sent: Sent,
        action: Action,
        fee: Amount | None,
        on_signed: Callable[[CheckedTransaction], None] = lambda _signed: None,
    ) -> Hash:
        for _ in range(SIGNINGS_MAX):
            signed = await self._sign(sent, action, fee)
            on_signed(signed)
            try:
                is_taken = await self._submit(sent, signed)
            except AiosError:
                self._nonce = None
                raise
            if is_taken:
                sent[signed.body.nonce] = signed.raw
                self._nonce = signed.body.nonce + 1
                return signed.id
            self._nonce = None
            # A random pause, because several programs may have been refused at the same time.
            await trio.sleep(random.uniform(0, RIVAL_PAUSE_S))
        raise Unavailable("account_busy", "other programs keep taking the account's next nonce")

    async def _submit(
        self, sent: Sent, signed: CheckedTransaction, *, is_open: bool = False
    ) -> bool:
        """Submit a transaction. Returns False if it can never be included, because another one has
        its nonce, or because it was signed late.

        Raises all other errors of the node. Raises Unavailable(`transaction_undecided`) if a node
        did not answer (`is_open`). This node may have accepted the transaction, so a caller that
        signs again could pay twice.
        """
        deadline = trio.current_time() + DECIDED_S_MAX
        while True:
            try:
                if is_open:
                    await self._bring(sent)
                await self._node.submit(signed.raw)
                return True
            except AiosError as refusal:
                is_open |= refusal.has(Trait.UNDECIDED)
                is_rival = refusal.has(Trait.OUTRUN)
                if is_rival and (refusal.has(Trait.PAST) or not is_open):
                    return False
                if not is_open:
                    if await self._was_signed_late(signed, refusal):
                        return False
                    raise
                if not is_rival or trio.current_time() >= deadline:
                    raise Unavailable(
                        "transaction_undecided",
                        f"{refusal.message}; the transaction may still have been accepted: "
                        f"check with `aios tx show {signed.id.hex()}`",
                    ) from None
            await trio.sleep(DECIDED_PAUSE_S)

    async def _was_signed_late(self, signed: CheckedTransaction, refusal: AiosError) -> bool:
        """Whether a transaction has expired unused, because the height that we knew was old.

        Blocks outrun our clock if they are made on demand, or if this machine has slept.
        """
        if not refusal.has(Trait.PAST) or refusal.has(Trait.UNDECIDED):
            return False
        account = await self._read()
        return account.height >= signed.body.expires and account.nonce <= signed.body.nonce

    async def _sign(self, sent: Sent, action: Action, fee: Amount | None) -> CheckedTransaction:
        return await self._sign_at(await self._next_nonce(sent), action, fee)

    async def _sign_at(self, nonce: int, action: Action, fee: Amount | None) -> CheckedTransaction:
        chain_id, genesis = await self._node.chain()
        tariff: Tariff = RULEBOOK.fee_min
        if fee is None and self._find_tariff is not None:
            tariff = await self._find_tariff(action)
        return sign_action(
            self._key,
            chain_id,
            genesis.params,
            action,
            nonce=nonce,
            expires=expiry(genesis.params, await self._read_height()),
            fee=fee,
            # Two programs may want the same payment at the same time.
            salt=secrets.randbelow(SALT_MAX),
            tariff=tariff,
        )

    async def _next_nonce(self, sent: Sent) -> int:
        if self._nonce is None:
            self._nonce = (await self._bring(sent)).next_nonce
        return self._nonce

    async def _read_height(self) -> Height:
        params = (await self._node.chain())[1].params
        # With quick blocks, a transaction would otherwise be expired when it is signed.
        fresh_s = min(FRESH_S, lifetime(params) * params.block_interval_ms / 4000)
        if trio.current_time() > self._read_s + fresh_s:
            await self._read()
        return self._height

    async def _read(self) -> AccountView:
        view = await self._node.account(self._key.address)
        self._height, self._read_s = view.height, trio.current_time()
        return view

    async def _bring(self, sent: Sent) -> AccountView:
        """Submit earlier transactions again if the node does not have them. Returns the account.

        The node may have restarted since then, or the client may use another one now.
        """
        for _ in range(2 * SENT_MAX):
            view = await self._read()
            for past in [nonce for nonce in sent if nonce < view.nonce]:
                del sent[past]
            if (missing := sent.get(view.next_nonce)) is None:
                return view
            try:
                await self._node.submit(missing)
            except Invalid:
                # It has expired, or the account can no longer pay for it.
                del sent[view.next_nonce]
        return await self._read()
