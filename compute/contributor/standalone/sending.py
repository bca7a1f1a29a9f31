"""Gives the transactions of a standalone contributor their nonces, and submits them in turn."""

from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Final

import trio

from compute.contributor.agent import Agent
from compute.contributor.orders import ProvenOrders
from compute.contributor.standalone.contact import NodeContact
from compute.contributor.standalone.watch import GAP_S, DutyWatch
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.money.records import ACCOUNTS
from p2p_aios.ledger.signing import choose_terms, lifetime
from p2p_aios.node.work.hand_backs import PERISHABLE_BLOCKS
from p2p_aios.params import Params
from p2p_aios.sdk.client import Client
from p2p_aios.types.action import Action
from p2p_aios.types.gateway import Terms
from p2p_aios.units import Amount, Height

SIGNINGS_MAX: Final = 4
"""Nonces that are tried for one transaction, if other programs use the same key."""

SignOnTerms = Callable[[Terms], Awaitable[bytes]]


class TransactionSender:
    """Sending raises as `Agent.sign_offer` and `Client.submit`."""

    def __init__(
        self, agent: Agent, orders: ProvenOrders, contact: NodeContact, watch: DutyWatch
    ) -> None:
        self._agent, self._orders, self._contact, self._watch = agent, orders, contact, watch
        self._signing = trio.Lock()
        self._nonce: int | None = None
        """The next one. None: as the chain says."""

    async def send(self, client: Client, params: Params, action: Action, *, is_free: bool) -> None:
        """Sign and submit an action."""

        async def sign(terms: Terms) -> bytes:
            fee = Amount(0) if is_free else terms.fee
            return self._agent.sign_offer(replace(terms, fee=fee), action).raw

        async with self._signing:
            await self._submit(client, params, sign, action)

    async def send_signed(self, client: Client, params: Params, sign: SignOnTerms) -> None:
        """Submit what a handler of the agent signs."""
        async with self._signing:
            await self._submit(client, params, sign)

    async def send_perishable(self, client: Client, params: Params, action: Action) -> None:
        """Submit a free action that others can make void, and wait until it is final or gone.

        A void one gets into no block, and all with later nonces would wait behind the gap. So it
        expires soon, and nothing follows it until then.
        """

        async def sign(terms: Terms) -> bytes:
            brief = replace(terms, fee=Amount(0), expires=min(terms.expires, last))
            return self._agent.sign_offer(brief, action).raw

        async with self._signing:
            last = Height(self._watch.height + PERISHABLE_BLOCKS)
            nonce, pause_s = await self._submit(client, params, sign, action), GAP_S
            self._nonce = None
            while self._watch.height <= last:
                await trio.sleep(pause_s)
                pause_s = min(pause_s + GAP_S, params.block_interval_ms / 1000)
                with self._contact.patiently():
                    account = await client.account(self._agent.address)
                if not account.nonce <= nonce < account.next_nonce:
                    return

    def forget_nonce(self) -> None:
        """Read the nonce from the chain next time, because a transaction may have been lost."""
        self._nonce = None

    async def choose_terms(self, params: Params, action: Action | None = None) -> Terms:
        """Choose terms that stay the same for many blocks. So a second attempt, also after a
        crash, is mostly the same transaction, and costs no second fee."""
        nonce = self._nonce
        if nonce is None:
            nonce = await self._prove_nonce()
            nonce = self._nonce = max(nonce, self._nonce or 0)
        height = self._watch.height - self._watch.height % max(1, lifetime(params) // 4)
        return choose_terms(self._agent.chain_id, params, Height(height), nonce, action)

    async def _submit(
        self, client: Client, params: Params, sign: SignOnTerms, action: Action | None = None
    ) -> int:
        """Returns the nonce that the node has accepted."""
        left = SIGNINGS_MAX
        while True:
            raw = await sign(terms := await self.choose_terms(params, action))
            self._nonce, left = terms.nonce + 1, left - 1
            try:
                with self._contact.patiently():
                    await client.submit(raw)
                return terms.nonce
            except (Invalid, Unavailable) as refusal:
                if not refusal.has(Trait.OUTRUN) or not left:
                    self._nonce = None
                    raise
            self._nonce = max(terms.nonce + 1, await self._prove_nonce())

    async def _prove_nonce(self) -> int:
        with self._contact.patiently():
            account = (await self._orders.prove(ACCOUNTS, self._agent.address)).record
        return 0 if account is None else account.nonce
