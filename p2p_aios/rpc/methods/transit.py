"""`transit.*`: the encrypted blobs of confidential parts. `rpc.transfer.blobs` moves the bytes."""

import os
from typing import BinaryIO, Final

from p2p_aios.errors import Trait, Unavailable, require
from p2p_aios.ledger.query import NoParameters
from p2p_aios.rpc.jsonrpc.registry import Service, method
from p2p_aios.rpc.methods.blob import NameBlob, outdone
from p2p_aios.types.confidential import NodeAddress
from p2p_aios.types.transit import TransitSender, TransitUpload
from p2p_aios.units import Cid, Hash


@method("transit.node", NoParameters, NodeAddress)
async def get_node(service: Service, _: NoParameters) -> str:
    """The address of this node, for a confidential order or the contact of a worker."""
    return await service.backend.transit.node()


@method("transit.has", NameBlob, bool)
async def has_transit(service: Service, asked: NameBlob) -> bool:
    """Whether this node holds an encrypted blob now."""
    return await service.backend.transit.has(asked.cid)


@method("transit.offer", TransitUpload, bool, needs_token=True, is_for_guests=True)
async def offer_transit(service: Service, asked: TransitUpload) -> bool:
    """Whether to send an encrypted blob. If not, the node has it, and renews its time."""
    return await service.backend.transit.offer(asked, sender_of(service))


def sender_of(service: Service) -> TransitSender:
    """Describe a caller that has the token, or has signed in."""
    if (guest := service.caller.guest) is None:
        return TransitSender()
    return require(service.quotas, "guests have quotas").transit_sender(guest)


async def open_transit(service: Service, job: Hash, cid: Cid) -> BinaryIO:
    """Open a blob of a part for one of its parties, who closes the file.

    Raises as `TransitNode.lend`, and Unavailable: `overloaded`, `rate_limited`, `fetching_off`.
    """
    caller, fetches = service.caller, service.fetches
    if await service.backend.transit.has(cid):
        return await _borrow(service, job, cid)
    if not caller.is_exempt:
        if not fetches.parties.is_allowed:
            why = "this node asks others only for clients with its token"
            raise Unavailable("fetching_off", why)
        await fetches.parties.begin(caller.name)
    await fetches.slots.wait(caller.name)
    with fetches.slots.hold(caller.name, caller.is_exempt):
        file = await _borrow(service, job, cid)
        if not caller.is_exempt:
            fetches.parties.charge(caller.name, os.fstat(file.fileno()).st_size)
        return file
    raise outdone()


async def _borrow(service: Service, job: Hash, cid: Cid) -> BinaryIO:
    path = await service.backend.transit.lend(job, cid, sender_of(service).account)
    try:
        return path.open("rb")
    except FileNotFoundError:
        raise Unavailable("part_not_open", "the part has just been closed", Trait.GONE) from None
    finally:
        if path.parent == service.backend.uploads:
            path.unlink(missing_ok=True)


METHODS: Final = (get_node, has_transit, offer_transit)
