"""`object.*`: which blobs this node keeps because a stored object needs them.

The node does not read objects. It only knows that certain blobs belong together. Only its owner may
call these methods: the list tells how much somebody stores, and when.
"""

from dataclasses import dataclass
from typing import Annotated, Final

from p2p_aios.codec.limits import Range
from p2p_aios.rpc.jsonrpc.registry import Service, method
from p2p_aios.types.views import CID_PAGE_MAX, CidPage
from p2p_aios.units import Cid


@dataclass(frozen=True, slots=True)
class KeepObject:
    object: Cid
    blobs: CidPage


@dataclass(frozen=True, slots=True)
class NameObject:
    object: Cid


@dataclass(frozen=True, slots=True)
class ListKept:
    after: Cid | None = None
    limit: Annotated[int, Range(1, CID_PAGE_MAX)] = CID_PAGE_MAX


@method("object.keep", KeepObject, CidPage, needs_token=True)
async def keep_object(service: Service, asked: KeepObject) -> tuple[Cid, ...]:
    """Keep blobs until their object is released. Returns those that this node does not have."""
    return tuple(await service.backend.keep_blobs(asked.object, asked.blobs))


@method("object.release", NameObject, bool, needs_token=True)
async def release_object(service: Service, asked: NameObject) -> bool:
    """Keep the blobs of an object only for some hours. Returns whether it was kept."""
    return await service.backend.release_object(asked.object)


@method("object.list", ListKept, CidPage, needs_token=True)
async def list_kept(service: Service, asked: ListKept) -> tuple[Cid, ...]:
    """Objects that this node keeps, in order of CID."""
    return tuple(await service.backend.list_objects(asked.after, asked.limit))


METHODS: Final = (keep_object, release_object, list_kept)
