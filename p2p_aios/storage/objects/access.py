"""Opens objects for their owner, and for everybody who has a grant on the chain."""

from p2p_aios.codec.cid import format_cid
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.errors import Invalid, Trait
from p2p_aios.ledger.storage.grants import GetGrants, get_grants
from p2p_aios.sdk import Client
from p2p_aios.storage.objects.decoding import read_label
from p2p_aios.storage.objects.keys import OwnerKeys, unwrap
from p2p_aios.storage.objects.node_store import NodeStore
from p2p_aios.storage.objects.transfer import StoredObject, fetch_map, open_object
from p2p_aios.types.storage import FragmentMap
from p2p_aios.units import Cid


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
