"""`blob.*`: small blobs inside JSON, and for how long this node keeps blobs.

Use `PUT /blob` and `GET /blob/<cid>` for larger ones.
"""

import base64
import binascii
import os
from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from typing import Annotated, BinaryIO, Final

from p2p_aios.codec.limits import Size
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.rpc.chain.reading import note_reading
from p2p_aios.rpc.jsonrpc.registry import Service, method
from p2p_aios.rpc.transfer.drafts import open_draft
from p2p_aios.storage.retention import describe_retention
from p2p_aios.types.retention import AskedCids, Retention
from p2p_aios.units import Cid

SMALL_BLOB_BYTES_MAX: Final = 512 * 1024
"""Largest blob inside JSON."""
Base64Text = Annotated[str, Size(0, SMALL_BLOB_BYTES_MAX * 4 // 3 + 4)]


@dataclass(frozen=True, slots=True)
class PutBlob:
    data: Base64Text


@dataclass(frozen=True, slots=True)
class NameBlob:
    cid: Cid


@method("blob.put", PutBlob, Cid, needs_token=True, is_for_guests=True)
async def put_blob(service: Service, asked: PutBlob) -> Cid:
    """Store base64 data. Returns its CID."""
    try:
        data = base64.b64decode(asked.data.encode("ascii"), validate=True)
    except binascii.Error, UnicodeEncodeError:
        raise Invalid(
            "base64_malformed", "data must be base64 with padding (RFC 4648 §4)"
        ) from None
    if len(data) > SMALL_BLOB_BYTES_MAX:
        raise Invalid("blob_too_large", "the blob is too large for JSON; use PUT /blob")
    async with (
        service.uploading(len(data)),
        open_draft(service.backend.uploads, _whole(data), SMALL_BLOB_BYTES_MAX) as draft,
    ):
        await service.backend.put_blob(draft.path, draft.cid, service.caller.is_operator)
    return draft.cid


@method("blob.get", NameBlob, Base64Text)
async def get_blob(service: Service, asked: NameBlob) -> str:
    """A small blob in base64."""
    with await find_blob(service, asked.cid, SMALL_BLOB_BYTES_MAX) as file:
        size = file.seek(0, os.SEEK_END)
        if size > SMALL_BLOB_BYTES_MAX:
            raise Invalid(
                "blob_too_large", "the blob is too large for JSON; use GET /blob/<cid>", bytes=size
            )
        file.seek(0)
        return base64.b64encode(file.read()).decode("ascii")


@method("blob.has", NameBlob, bool)
async def has_blob(service: Service, asked: NameBlob) -> bool:
    """Whether this node itself has a blob."""
    return await service.backend.has_blob(asked.cid)


async def find_blob(service: Service, cid: Cid, fetched_bytes_max: int) -> BinaryIO:
    """Open a blob. The caller closes the file.

    fetched_bytes_max: a larger blob is not fetched from peers. If the node has it, it is opened.

    Raises Unavailable: `blob_unavailable`, `overloaded`, `rate_limited`.
    """
    file: BinaryIO | None = None
    caller, fetches = service.caller, service.fetches
    is_here = await service.backend.has_blob(cid)
    if not is_here and caller.is_bonded:
        await fetches.slots.wait(caller.name)
    if is_here:
        file = await service.backend.open_blob(cid)
    else:
        with fetches.slots.hold(caller.name, caller.is_exempt) as slot:
            file = await _fetch(service, cid, fetched_bytes_max)
        if slot.cancelled_caught:
            raise outdone()
    if file is None:
        fault = Unavailable("blob_unavailable", await _why_absent(service, cid), Trait.UNSERVED)
        if fetches.is_for_guests and not (
            caller.guest or caller.is_operator or _may_fetch(service)
        ):
            fault.details["sign_in"] = True
        raise fault
    return file


async def _fetch(service: Service, cid: Cid, bytes_max: int) -> BinaryIO | None:
    """Open a blob that is not in the store of the node."""
    caller, budget = service.caller, service.fetches.budget_of(service.caller)
    if caller.is_exempt:
        return await service.backend.open_blob(cid, bytes_max)
    # The node may store it for somebody else. Then it makes a copy.
    file = await service.backend.open_blob(cid)
    if file is not None:
        note_reading(_size_of(file))
    elif budget.is_allowed:
        await budget.begin(caller.name)
        file = await service.backend.open_blob(cid, bytes_max)
        if file is not None:
            budget.charge(caller.name, _size_of(file))
    return file


def _may_fetch(service: Service) -> bool:
    return service.caller.is_exempt or service.fetches.budget_of(service.caller).is_allowed


def _size_of(file: BinaryIO) -> int:
    """The next read begins at the start."""
    size = file.seek(0, os.SEEK_END)
    file.seek(0)
    return size


async def _why_absent(service: Service, cid: Cid) -> str:
    (blob,) = (await service.backend.retention([cid])).blobs
    if blob.deleted_ms is not None:
        return f"the blob was {describe_retention(blob)}; another node may keep it longer"
    if _may_fetch(service):
        return "neither this node nor its peers have it, or it is too large for this; try later"
    guests = ""
    if service.fetches.is_for_guests:
        guests = ", or that sign in with a key that has coins"
    return f"this node does not have it, and asks its peers only for clients with its token{guests}"


def outdone() -> Unavailable:
    """The error of a client that has lost its slot to another one."""
    return Unavailable(
        "overloaded",
        "the transfer was stopped, because others need its place; try again soon",
        Trait.AGAIN,
    )


async def _whole(data: bytes) -> AsyncIterator[bytes]:
    yield data


@dataclass(frozen=True, slots=True)
class GetRetention:
    cids: AskedCids = ()


@method("blob.retention", GetRetention, Retention)
async def get_retention(service: Service, asked: GetRetention) -> Retention:
    """Until when this node keeps these blobs, how full its store is, and what you may upload."""
    store, caller = await service.backend.retention(asked.cids), service.caller
    if service.quotas is None:
        return store
    uploads = service.quotas.allow(store, caller.guest, is_operator=caller.is_operator)
    return replace(store, uploads=replace(uploads, asks_peers=_may_fetch(service)))


METHODS: Final = (put_blob, get_blob, has_blob, get_retention)
