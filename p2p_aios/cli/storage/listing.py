"""Finds the objects of one owner on a node."""

from typing import Any

from p2p_aios.cli.shell.display import warn
from p2p_aios.cli.storage.deals import days_per_epoch, find_deals
from p2p_aios.codec.cid import DAG_CBOR, format_cid
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid
from p2p_aios.ledger.storage.queries import DealView
from p2p_aios.storage.objects.decoding import bytes_stored, read_label, read_map
from p2p_aios.storage.objects.keys import OwnerKeys
from p2p_aios.storage.objects.node_store import NodeStore
from p2p_aios.units import Cid


async def list_owned(store: NodeStore, account: KeyPair) -> list[dict[str, Any]]:
    """Objects and unfinished uploads of this account, in order of their names.

    Those on this node, and those that storage providers keep for the account.
    """
    client, owner = store.client, OwnerKeys(account)
    deals = {deal.map: deal for deal in await find_deals(client, account.address)}
    epoch, epoch_days = (await client.status()).epoch, days_per_epoch(await client.params())
    found = []
    for cid in {**dict.fromkeys(await _list_kept(store)), **deals}:
        entry = _read(owner, cid, bytes(await store.get(cid) or b""))
        if cid in deals:
            days_left = (deals[cid].end + 1 - epoch) * epoch_days
            entry = (entry or _unread(cid)) | _state(deals[cid], days_left)
        if entry is not None:
            found.append(entry)
    return sorted(found, key=lambda entry: (entry["name"], entry["object"]))


async def _list_kept(store: NodeStore) -> list[Cid]:
    """Objects on this node. It tells them only to its owner."""
    try:
        return await store.list_objects()
    except Invalid as fault:
        warn(f"Only files with a deal are listed: {fault.message}.")
        return []


def _state(deal: DealView, days_left: float) -> dict[str, Any]:
    return {
        "state": f"{deal.stored} of {len(deal.columns)} columns",
        "days_left": round(max(0.0, days_left), 2),
        "was_complete": deal.completed is not None,
    }


def _unread(cid: Cid) -> dict[str, Any]:
    """An object that is paid for, although no node that is on has its map."""
    return {"object": format_cid(cid), "name": "", "bytes": None, "stored_bytes": None}


def _read(owner: OwnerKeys, cid: Cid, data: bytes) -> dict[str, Any] | None:
    """None if the object belongs to somebody else, or its map is lost."""
    try:
        map_ = read_map(data) if cid[1] == DAG_CBOR else None
        label = read_label(owner, data if map_ is None else map_.label)
    except Invalid:
        return None
    return {
        "object": format_cid(cid),
        "name": label.name,
        "bytes": label.size,
        "stored_bytes": 0 if map_ is None else bytes_stored(map_),
        "state": "unfinished" if map_ is None else "on this node",
        "days_left": None,
        "was_complete": map_ is not None,
    }
