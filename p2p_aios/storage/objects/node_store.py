"""Keeps the fragments of objects on a node, until the chain distributes them."""

from collections.abc import Sequence

from p2p_aios.codec.cid import format_cid, is_fragment
from p2p_aios.crypto.leaves import Bytes
from p2p_aios.sdk import Client
from p2p_aios.types.possession import FRAGMENT_BYTES
from p2p_aios.types.storage import MAP_BYTES_MAX
from p2p_aios.types.views import CidPage
from p2p_aios.units import Cid


class NodeStore:
    """The blob store of a client's node. Implements `transfer.FragmentStore`."""

    def __init__(self, client: Client) -> None:
        self.client = client

    async def keep(self, owner: Cid, cids: Sequence[Cid]) -> Sequence[Cid]:
        named = [*map(format_cid, cids)]
        absent: tuple[Cid, ...] = await self.client.request(
            "object.keep", CidPage, object=format_cid(owner), blobs=named
        )
        return absent

    async def release(self, owner: Cid) -> bool:
        was_kept: bool = await self.client.request("object.release", bool, object=format_cid(owner))
        return was_kept

    async def put(self, cid: Cid, data: Bytes) -> None:
        await self.client.blobs.put(data, cid)

    async def get(self, cid: Cid) -> bytes | None:
        return await self.client.blobs.find(
            cid, FRAGMENT_BYTES if is_fragment(cid) else MAP_BYTES_MAX
        )

    async def get_into(self, cid: Cid, room: memoryview) -> memoryview | None:
        return await self.client.blobs.find_into(cid, room)

    async def list_objects(self) -> list[Cid]:
        """All objects that the node keeps."""
        found: list[Cid] = []
        while page := await self.client.request(
            "object.list", CidPage, after=format_cid(found[-1]) if found else None
        ):
            found += page
        return found
