"""Reveals an examiner's test rows without a cluster: it watches the chain through a node.

So an examiner needs only its key, its rows and a node. It trusts the node no more than
`compute.contributor.examiner` does: a slice is revealed only if the chain proves that it is due.
"""

import logging
from typing import Final

import trio

from compute.contributor.agent import Agent, Policy
from compute.contributor.examiner import Examiner
from compute.contributor.orders import ChainSource, ProvenOrders
from compute.models.local_data import NO_DATA
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.errors import AiosError
from p2p_aios.ledger.learning.queries import RoundView
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.ledger.money.queries import AccountView
from p2p_aios.ledger.signing import choose_terms
from p2p_aios.sdk.client import Client, require_success
from p2p_aios.types.learning import Round, TaskId
from p2p_aios.types.learning_work import RevealSlice
from p2p_aios.types.views import PAGE_MAX
from p2p_aios.units import Amount

RETRY_S: Final = 1.0
ATTEMPTS: Final = 8
"""How often a slice is tried, each time that its round changes."""

log = logging.getLogger(__name__)


async def run_examiner(key: KeyPair, source: ChainSource, fee_max: Amount) -> None:
    """Reveal the rows in the folder of `source` when they are due. Runs until cancelled.

    Raises Invalid as `ProvenOrders.wait_proven`.
    """
    orders = ProvenOrders(source)
    agent = Agent(key, Policy(source.chain_id, fee_max, ()), NO_DATA, source.folder, orders)
    try:
        await orders.wait_proven()
        async with Client(source.url, source.token) as client:
            await _follow(client, _Watch(agent, client))
    finally:
        await orders.aclose()


async def _follow(client: Client, watch: "_Watch") -> None:
    async with trio.open_nursery() as nursery:
        while True:
            try:
                async with client.subscribe_rounds() as changes:
                    for view in await _list_open(client):
                        watch.look(view, nursery)
                    async for view in changes:
                        watch.look(view, nursery)
            except AiosError as error:
                log.warning("the node does not answer: %s", error)
            await trio.sleep(RETRY_S)


async def _list_open(client: Client) -> list[RoundView]:
    """The current rounds of all tasks with examiners."""
    found: list[RoundView] = []
    last = None
    while True:
        page = await client.tasks(last)
        for task in page:
            if task.specification.examiners and not task.is_finished:
                found += await client.rounds(task.id, task.round)
        if len(page) < PAGE_MAX:
            return found
        last = page[-1].id


class _Watch:
    """The slices of one examiner that are being revealed."""

    def __init__(self, agent: Agent, client: Client) -> None:
        self._agent = agent
        self._client = client
        self._examiner = Examiner(agent)
        self._under_way: set[tuple[TaskId, Round]] = set()
        self._account: AccountView | None = None
        """For the next slice. It is read while contributors train, because the panel then waits for
        the slice."""
        self._signing = trio.Lock()

    def look(self, view: RoundView, nursery: trio.Nursery) -> None:
        """Begin to reveal the slice of this round if it is due, or prepare for it."""
        key = (view.task, view.round)
        if self._agent.address not in [seat.owner for seat in view.rows if seat.rows is None]:
            return
        if view.phase is RoundPhase.REVEAL and key not in self._under_way:
            self._under_way.add(key)
            nursery.start_soon(self._reveal, *key)
        elif view.phase is RoundPhase.COMMIT and self._account is None:
            nursery.start_soon(self._prepare)

    async def _prepare(self) -> None:
        try:
            self._account = await self._client.account(self._agent.address)
        except AiosError as error:
            log.debug("the account cannot be read yet: %s", error)

    async def _reveal(self, task: TaskId, number: Round) -> None:
        name = format_address(self._agent.address)
        for _ in range(ATTEMPTS):
            try:
                await self._try(task, number)
                log.info("%s revealed its rows for round %d of %s", name, number, task.hex()[:16])
                break
            except AiosError as error:
                log.warning("%s cannot reveal its rows yet: %s", name, error)
            await trio.sleep(RETRY_S)
        self._under_way.discard((task, number))

    async def _try(self, task: TaskId, number: Round) -> None:
        chain_id, genesis = await self._client.chain()
        # Two slices at the same time must not get the same nonce.
        async with self._signing:
            account = self._account or await self._client.account(self._agent.address)
            self._account = None
            terms = choose_terms(chain_id, genesis.params, account.height, account.next_nonce)
            asked = RevealSlice(self._agent.address, terms, task, number)
            signed = await self._examiner.reveal(asked, ())
            for blob in signed.blobs:
                await self._client.put_blob(blob)
            id = await self._client.submit(signed.answer.raw)
        require_success(await self._client.wait(id))
