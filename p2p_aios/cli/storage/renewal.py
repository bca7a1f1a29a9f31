"""Gives the content of an object new keys, and deletes the old fragments."""

from collections.abc import Collection

from p2p_aios.cli.shell.display import warn
from p2p_aios.cli.shell.progress import open_progress
from p2p_aios.cli.storage.deals import act, current_epoch, order_deal, own_deal
from p2p_aios.crypto.keys import KeyPair, address_of, format_address
from p2p_aios.ledger.storage.grants import GetGrants, get_grants
from p2p_aios.ledger.storage.queries import DealView
from p2p_aios.sdk import Client
from p2p_aios.storage.objects.access import open_readable
from p2p_aios.storage.objects.decoding import read_label
from p2p_aios.storage.objects.encoding import EncodedObject, ObjectEncoder
from p2p_aios.storage.objects.erasure import ErasureCode
from p2p_aios.storage.objects.keys import OwnerKeys, wrap
from p2p_aios.storage.objects.node_store import NodeStore
from p2p_aios.storage.objects.transfer import put_pieces
from p2p_aios.types.grants import Grant, GrantFile, RevokeGrants
from p2p_aios.types.storage import EndStorage
from p2p_aios.units import Address, Cid


async def renew(
    store: NodeStore, cid: Cid, account: KeyPair, revoked: Collection[Address] = ()
) -> Cid:
    """Store an object again with new keys. Its deal is replaced. Returns the new CID.

    revoked: readers who get no grant for the new one. Empty: all.

    If this is interrupted, it continues when it runs again. Raises as `open_readable`,
    `put_pieces` and `order_deal`.
    """
    client = store.client
    deal = await own_deal(client, account.address, cid)
    kept = [] if deal is None else await _revoke(client, account, deal, revoked)
    new = await _encrypt_again(store, cid, account)
    if deal is not None:
        left = max(1, deal.end - await current_epoch(client))
        replaced = await order_deal(client, account, new.cid, new.map, left)
        if kept:
            key = read_label(OwnerKeys(account), new.map.label).key
            grants = (Grant(each.reader, wrap(key, each.reader), each.work) for each in kept)
            await act(client, account, GrantFile(replaced, tuple(grants)))
        await act(client, account, EndStorage(deal.id))
        await store.release(new.cid)
    await store.release(cid)
    return new.cid


async def _revoke(
    client: Client, account: KeyPair, deal: DealView, revoked: Collection[Address]
) -> list[Grant]:
    """Remove grants from the chain at once, before the long work. Returns the others."""
    given = (await client.read(get_grants, GetGrants(account.address, deal.map))).given
    readers = {address_of(grant.reader): grant.reader for grant in given}
    for address in revoked:
        if address not in readers:  # no error: an interrupted run has taken it back already
            warn(f"{format_address(address)} has no grant from you for this object.")
    gone = {key for address, key in readers.items() if not revoked or address in revoked}
    if gone:
        await act(client, account, RevokeGrants(deal.id, tuple(sorted(gone))))
    return [each for each in given if each.reader not in gone]


async def _encrypt_again(store: NodeStore, cid: Cid, account: KeyPair) -> EncodedObject:
    old = await open_readable(store, cid, account)
    code = ErasureCode(old.map.needed, len(old.map.rows[0]))
    encoder = ObjectEncoder(OwnerKeys(account), code, cid)
    size, manifest = max(1, old.manifest.size), old.manifest
    with open_progress("Encrypting") as show:
        return await put_pieces(
            store,
            encoder,
            old.pieces(),
            manifest.name,
            manifest.files,
            lambda done: show(done / size),
            old.appendix,
        )
