"""Who may read an object: finds the public keys of readers, and passes keys on to drawn workers."""

from collections.abc import Callable
from typing import Final

from p2p_aios.crypto.keys import KeyPair, address_of, format_address
from p2p_aios.errors import Invalid
from p2p_aios.ledger.storage.grants import GetGrants, ListDrawn, get_grants, list_drawn
from p2p_aios.sdk import Client
from p2p_aios.sdk.histories import walk_history
from p2p_aios.storage.objects.keys import unwrap, wrap
from p2p_aios.types.grants import GRANTS_MAX, Grant, PassKey
from p2p_aios.types.history import BLOCK_EVENTS_FIRST
from p2p_aios.units import Address, Cid, PublicKey

ENTRIES_MAX: Final = 1000
ADDRESS_BYTES: Final = 20


async def key_of_reader(client: Client, reader: Address | PublicKey) -> PublicKey:
    """Raises as `find_public_key`."""
    if len(reader) == ADDRESS_BYTES:
        return await find_public_key(client, Address(reader))
    return PublicKey(reader)


def address_of_reader(reader: Address | PublicKey) -> Address:
    return Address(reader) if len(reader) == ADDRESS_BYTES else address_of(PublicKey(reader))


async def find_public_key(client: Client, address: Address) -> PublicKey:
    """The key that belongs to an address, from a transaction that it has signed.

    Raises Invalid(`unknown_public_key`), Unavailable(`history_off`).
    """
    async for entry in walk_history(client, address, ENTRIES_MAX):
        if entry.place.index >= BLOCK_EVENTS_FIRST:
            continue
        block = await client.block(entry.place.height, has_transactions=True)
        sender = (block.transactions or ())[entry.place.index].body.sender
        if address_of(sender) == address:
            return sender
    raise Invalid(
        "unknown_public_key",
        f"{format_address(address)} has signed no transaction yet, or none that this node still "
        "has: ask for the public key",
    )


async def pass_keys(
    client: Client, cid: Cid, owner: Address, delegate: KeyPair, tell: Callable[[Address], None]
) -> None:
    """Give the key to drawn workers that do not have it yet.

    tell: gets the address of each. If the public key of one cannot be found, the others still get
    theirs. Raises as `find_public_key` and `Client.send_and_wait`.
    """
    grants = await client.read(get_grants, GetGrants(owner, cid))
    if grants.deal is None:
        return
    served = {(address_of(grant.reader), grant.work) for grant in grants.passed}
    passed, faults = list[Grant](), list[Invalid]()
    for own in (each for each in grants.given if each.reader == delegate.public_key and each.work):
        assert own.work is not None
        key = unwrap(own.key, delegate)
        for worker in await client.read(list_drawn, ListDrawn(own.work)):
            if (worker, own.work) in served:
                continue
            try:
                reader = await find_public_key(client, worker)
                passed.append(Grant(reader, wrap(key, reader), own.work))
            except Invalid as fault:
                faults.append(fault)
    for start in range(0, len(passed), GRANTS_MAX):
        page = tuple(passed[start : start + GRANTS_MAX])
        await client.send_and_wait(delegate, PassKey(grants.deal, page))
    for grant in passed:
        tell(address_of(grant.reader))
    if faults:
        raise faults[0]
