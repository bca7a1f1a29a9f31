"""Registers a standalone contributor, and keeps its registration up to date.

Validators look for an update first at the home of its worker. So the home is the validator whose
node is in use, and moves with the contributor. An observer is no home: then any member of the
committee is named, and validators find the update by asking their peers.
"""

import logging
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final

import trio

from compute.contributor.agent import Agent
from compute.contributor.cluster_state import ClusterState
from compute.contributor.machines import count_machines, find_machines
from compute.contributor.outages import OutageReporter
from compute.contributor.pool.process import BatchConsent
from compute.contributor.registration import (
    DISPLACED,
    RETRY_S,
    WorkerOffer,
    find_place,
    report_return,
    report_stop,
    try_register,
)
from compute.contributor.standalone.contact import NodeContact
from p2p_aios.errors import Invalid, Trait, Unavailable, require
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.proofs import Trusted
from p2p_aios.units import Address, Amount

SETTLED_S: Final = 60.0
"""The home moves after so long with another node. Each move costs a fee."""
PRESENCE_CHECKS: Final = 3
"""In that time. A worker that the chain takes for silent soon loses its seats in trainings."""
REGISTERING_S: Final = 20.0

log = logging.getLogger(__name__)


class PlaceKeeper:
    """The place of one agent as a worker."""

    def __init__(
        self,
        agent: Agent,
        contact: NodeContact,
        cluster: ClusterState | None,
        registered: Callable[[Amount], None],
    ) -> None:
        """registered: is called once, with the bond."""
        self._agent = agent
        self._contact = contact
        self._outages = OutageReporter(agent, cluster)
        self._registered = registered
        self._offer: WorkerOffer | None = None
        self._batches: BatchConsent | None = None
        self._ready = trio.Event()
        self._is_lost = False

    async def begin(self, offer: WorkerOffer, batches: BatchConsent | None) -> None:
        """The contributor is ready for new work."""
        self._batches = batches
        self._offer = await self._count_machines(offer)
        self._ready.set()

    async def keep(self, client: Client) -> None:
        """Raises as `try_register`, except while it waits for coins or admission."""
        await self._ready.wait()
        await self._outages.around(client, partial(self._keep_registered, client))

    async def _keep_registered(self, client: Client) -> None:
        told = ""
        while not self._contact.is_established:
            try:
                bond = await self._register(client)
            except Invalid as fault:
                if not fault.has(Trait.LATER):
                    raise
                if str(fault) != told:
                    log.warning("not registered yet, waiting: %s", fault.message)
                told = str(fault)
                await trio.sleep(RETRY_S)
            else:
                self._contact.is_established = True
                self._registered(bond)
        while not self._is_lost:
            await self._stay_present(client)
            counted = await self._count_machines(require(self._offer, "it is ready"))
            # It must not come back by itself after its owner has retired it.
            self._is_lost = await find_place(self._agent, client) is None
            if self._is_lost:
                log.warning(DISPLACED)
            elif counted != self._offer:
                await self._state_machines(client, counted)
            else:
                await self._register(client)

    async def stop(self, trusted: Trusted | None) -> None:
        """The contributor ends. trusted: as for `NodeContact.open`."""
        if trusted and self._offer and self._contact.is_established and not self._is_lost:
            async with await self._contact.open(trusted) as client:
                await report_stop(self._agent, client)

    async def _stay_present(self, client: Client) -> None:
        """Wait for `SETTLED_S`. The registration that follows is the last of the checks."""
        for left in reversed(range(PRESENCE_CHECKS)):
            await trio.sleep(SETTLED_S / PRESENCE_CHECKS)
            with suppress(Invalid, Unavailable), self._contact.patiently():
                if left and self._batches and (listed := await find_place(self._agent, client)):
                    await report_return(self._agent, client, listed, is_start=False)

    async def _count_machines(self, offer: WorkerOffer) -> WorkerOffer:
        """Only a worker for batches tells others. While Ray is down, the last numbers stay."""
        if self._batches is None:
            return offer
        try:
            own = await find_machines(
                self._agent.folder, self._agent.address, self._batches.threads
            )
        except Invalid, Unavailable, OSError:
            return offer
        machines, cores = count_machines(own)
        return replace(offer, machines=machines, cores=cores)

    async def _state_machines(self, client: Client, counted: WorkerOffer) -> None:
        """A receipt may take the nonce first. That is no reason to leave the node."""
        try:
            await self._register(client, counted)
            self._offer = counted
        except (Invalid, Unavailable) as fault:
            log.info("the chain does not know the new number of machines yet: %s", fault)

    async def _register(self, client: Client, offer: WorkerOffer | None = None) -> Amount:
        offer = offer or require(self._offer, "it is ready")
        with self._contact.patiently(REGISTERING_S):
            home = offer.home or await self._choose_home(client)
            offer, is_start = replace(offer, home=home), not self._contact.is_established
            return await try_register(self._agent, client, offer, is_start=is_start)

    async def _choose_home(self, client: Client) -> Address:
        if (validator := (await client.status()).validator) is not None:
            return validator
        if (listed := await find_place(self._agent, client)) is not None:
            return listed.home
        members = require(client.trusted, "it checks proofs").committee.members
        return members[int.from_bytes(self._agent.address, "big") % len(members)].address
