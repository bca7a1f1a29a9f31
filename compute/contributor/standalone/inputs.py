"""Fetches the inputs of jobs and trainings, so that missing ones hold up no others.

A node searches its peers for only four blobs of one client at a time. Three of these places are
kept for the first search of work that can begin.
"""

from contextlib import suppress
from typing import Final

import trio

from compute.contributor.standalone.contact import NodeContact
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.sdk.client import Client
from p2p_aios.types.gateway import BLOB_BYTES_MAX
from p2p_aios.units import Cid

FINDING_S: Final = 3.0
"""Time for a node to get a blob from its peers."""
FIRST_SEARCHES_MAX: Final = 3
MISSED_MAX: Final = 1024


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
