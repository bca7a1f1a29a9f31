"""Objects on the node of a client: stores their fragments, and opens them for their readers."""

from collections.abc import Sequence

from p2p_aios.codec.cid import format_cid, is_fragment
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.crypto.leaves import Bytes
from p2p_aios.errors import Invalid, Trait
from p2p_aios.ledger.storage.grants import GetGrants, get_grants
from p2p_aios.sdk import Client
from p2p_aios.storage.objects.decoding import read_label
from p2p_aios.storage.objects.keys import OwnerKeys, unwrap
from p2p_aios.storage.objects.transfer import StoredObject, fetch_map, open_object
from p2p_aios.types.possession import FRAGMENT_BYTES
from p2p_aios.types.storage import MAP_BYTES_MAX, FragmentMap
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


async def open_readable(store: NodeStore, cid: Cid, reader: KeyPair) -> StoredObject:
    """An object that this account may read. Raises as `fetch_map`, `find_key` and `open_object`."""
    map_ = await fetch_map(store, cid)
    return await open_object(store, map_, await find_key(store.client, cid, map_, reader))


async def find_key(client: Client, cid: Cid, map_: FragmentMap, reader: KeyPair) -> bytes:
    """The key of an object. Raises Invalid(`object_locked`). It may come with a later grant."""
    if map_.owner is None or map_.owner == reader.address:
        return read_label(OwnerKeys(reader), map_.label).key
    grants = await client.read(get_grants, GetGrants(map_.owner, cid))
    for grant in (*grants.given, *grants.passed):
        if grant.reader == reader.public_key:
            return unwrap(grant.key, reader)
    raise Invalid(
        "object_locked",
        f"{format_cid(cid)} belongs to {format_address(map_.owner)}, who has not granted it to "
        f"{format_address(reader.address)}",
        Trait.EARLY,
    )
