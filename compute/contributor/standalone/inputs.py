"""Fetches the inputs of jobs and trainings, so that missing ones hold up no others.

A node searches its peers for only four blobs of one client at a time. Three of these places are
kept for the first search of work that can begin.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

import trio

from compute.contributor.batches.kept_models import KeptModels
from compute.contributor.standalone.contact import NodeContact
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.compute.parts import brought_mib_of
from p2p_aios.ledger.compute.records import ComputeJob
from p2p_aios.node.keyed_locks import KeyedLocks
from p2p_aios.node.work.worker_duties import gather_inputs
from p2p_aios.sdk.client import Client
from p2p_aios.types.gateway import BLOB_BYTES_MAX
from p2p_aios.units import Address, Cid

FINDING_S: Final = 3.0
"""Time for a node to get a blob from its peers."""
FIRST_SEARCHES_MAX: Final = 3
MISSED_MAX: Final = 1024


class JobInputs:
    """Gathers the inputs of jobs. The parts of a batch share one download of their model."""

    def __init__(self) -> None:
        self._models = KeptModels()
        self._fetching: KeyedLocks[tuple[Address, Cid]] = KeyedLocks()
        """Also by buyer, because another may name the same blob at a slow node."""

    async def gather(
        self, job: ComputeJob, held: dict[Cid, bytes], fetch: Callable[[Cid, int], Awaitable[bytes]]
    ) -> list[bytes]:
        """Get them in their order. Raises as `gather_inputs`.

        held: the inputs, from one attempt to the next. fetch: gets one of at most so many bytes.
        """
        cids = job.order.inputs
        of_model = cids[1:] if job.is_part else ()
        model = self._models.blobs_of(of_model)

        async def hold(cid: Cid, bytes_max: int) -> int:
            if cid in of_model and cid not in held:
                async with self._fetching.take((job.submitter, cid)):
                    held[cid] = model[cid] = model.get(cid) or await fetch(cid, bytes_max)
            if cid not in held:
                held[cid] = await fetch(cid, bytes_max)
            return len(held[cid])

        await gather_inputs(cids, hold, brought_mib_of(job.order))
        return [held[cid] for cid in cids]


class InputFetcher:
    """A fault has `Trait.UNSERVED` if no node that answers has the blob."""

    def __init__(self, contact: NodeContact) -> None:
        self._contact = contact
        self._first = trio.CapacityLimiter(FIRST_SEARCHES_MAX)
        self._other = trio.CapacityLimiter(1)
        self._missed: dict[Cid, None] = {}

    async def fetch(self, client: Client, cid: Cid, bytes_max: int) -> bytes:
        """Get a blob from the node in use, from its peers, or else from the other nodes."""
        try:
            if await self._has(client, cid):
                return await self.download(client, cid, bytes_max)
            async with self._other if cid in self._missed else self._first:
                return await self._search(client, cid, bytes_max)
        except Invalid as fault:
            if bytes_max < BLOB_BYTES_MAX:
                raise  # The other inputs have left too little room. Otherwise the node is at fault.
            raise Unavailable(fault.code, fault.message, *fault.traits) from None

    async def probe(self, client: Client, cid: Cid) -> None:
        """Check that a blob can be fetched. It is not kept, since its work may never begin."""
        async with self._other:
            if not await self._has(client, cid):
                await self._search(client, cid, BLOB_BYTES_MAX)

    async def download(self, client: Client, cid: Cid, bytes_max: int) -> bytes:
        """Get a blob through one node, without waiting for a turn. Raises as `Client.get_blob`."""
        with self._contact.patiently(FINDING_S, bytes_max):
            return await client.get_blob(cid, bytes_max)

    async def _has(self, client: Client, cid: Cid) -> bool:
        with self._contact.patiently():
            return await client.has_blob(cid)

    async def _search(self, client: Client, cid: Cid, bytes_max: int) -> bytes:
        try:
            return await self.download(client, cid, bytes_max)
        except Unavailable as fault:
            if not fault.has(Trait.UNSERVED):
                raise
            self._missed[cid] = None
            if len(self._missed) > MISSED_MAX:
                del self._missed[next(iter(self._missed))]
            # A change of the node would interrupt all other duties.
            for other in self._contact.open_others():
                with suppress(Invalid, Unavailable):
                    async with other:
                        await self._has(other, cid)  # A silent node fails here, and sooner.
                        return await self.download(other, cid, bytes_max)
            raise
