"""The delegate of an owner who is away: gives the key of an object to workers that were drawn."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

import trio

from p2p_aios.cli.shell.display import warn
from p2p_aios.cli.storage.deals import act
from p2p_aios.cli.storage.readers import find_public_key
from p2p_aios.crypto.keys import KeyPair, address_of
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.storage.grants import GetGrants, ListDrawn, get_grants, list_drawn
from p2p_aios.sdk import Client
from p2p_aios.storage.objects.keys import unwrap, wrap
from p2p_aios.storage.objects.node_store import NodeStore
from p2p_aios.storage.objects.transfer import fetch_map
from p2p_aios.types.grants import GRANTS_MAX, Grant, PassKey
from p2p_aios.units import Address, Cid

POLL_S: Final = 1.0


async def serve_workers(
    store: NodeStore,
    objects: Sequence[Cid],
    delegate: KeyPair,
    tell: Callable[[Cid, Address], None],
) -> None:
    """Look for drawn workers once in a second, until cancelled.

    tell: gets each object, and each worker that can read it now. Raises as `fetch_map`.
    """
    owners = {cid: (await fetch_map(store, cid)).owner for cid in objects}
    known = {cid: owner for cid, owner in owners.items() if owner is not None}
    warned = ""
    while True:
        for cid, owner in known.items():
            try:
                await pass_keys(store.client, cid, owner, delegate, partial(tell, cid))
            except (Invalid, Unavailable) as fault:  # a round may have ended meanwhile
                if str(fault) != warned:
                    warn(str(fault))
                warned = str(fault)
        await trio.sleep(POLL_S)


async def pass_keys(
    client: Client, cid: Cid, owner: Address, delegate: KeyPair, tell: Callable[[Address], None]
) -> None:
    """Give the key to drawn workers that do not have it yet.

    tell: gets the address of each. If the public key of one cannot be found, the others still get
    theirs. Raises as `find_public_key` and `act`.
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
        await act(client, delegate, PassKey(grants.deal, tuple(passed[start : start + GRANTS_MAX])))
    for grant in passed:
        tell(address_of(grant.reader))
    if faults:
        raise faults[0]
