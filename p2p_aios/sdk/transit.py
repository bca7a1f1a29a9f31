"""Passes the encrypted blobs of confidential parts through a node (`node.transit`).

An order names the node that has its blobs. So a client with several nodes stays with one of them
here. If that one fails, the call fails too, and the next call chooses again.
"""

from collections.abc import Awaitable, Callable
from typing import Final, TypeVar

import trio

from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of, format_cid, matches
from p2p_aios.errors import AiosError, Invalid, Trait, Unavailable
from p2p_aios.sdk.blobs import BLOB_BYTES_MAX
from p2p_aios.sdk.calls import Calls
from p2p_aios.sdk.failover import hint_s
from p2p_aios.sdk.transport import Transport
from p2p_aios.types.confidential import NodeAddress
from p2p_aios.types.transit import TransitUpload
from p2p_aios.units import Cid, Hash

MEETING_S: Final = 15.0
"""Time for two nodes to see the same block, and for either to dial the other."""
PAUSE_S: Final = 0.3

T = TypeVar("T")


class TransitCalls:
    """`transit.*`, `PUT /transit/<cid>` and `GET /transit/<cid>/<job>`."""

    def __init__(self, calls: Calls) -> None:
        self._calls = calls
        self._chosen: Transport | None = None
        self._choosing = trio.Lock()

    async def node(self) -> NodeAddress:
        """Ask under which address other nodes find the one that gets the uploads."""
        answer = await self._ask(lambda node: node.call("transit.node", {}))
        return str(self._calls.read(NodeAddress, answer))

    async def has(self, cid: Cid) -> bool:
        """Ask whether the node holds a blob now. Only `put` makes sure that it stays."""
        answer = await self._ask(lambda node: node.call("transit.has", {"cid": format_cid(cid)}))
        return bool(self._calls.read(bool, answer))

    async def put(self, blob: bytes, job: Hash | None = None, cid: Cid | None = None) -> Cid:
        """Let the node hold a blob. It travels only if the node lacks it, and has room.

        job: the part whose output it is, or for whose dispute it is shown. Such blobs have room of
        their own. Any other is deleted unless an order names it within two minutes.
        cid: of the blob, if it is known.

        Raises Unavailable: `upload_quota_used`, `storage_full`; and for `job`, as `fetch`.
        """
        upload = TransitUpload(cid or cid_of(blob), len(blob), job)

        async def send(node: Transport) -> None:
            if await node.call("transit.offer", schema.to_json(upload)):
                await node.upload(_path_of(upload.cid, job), blob)

        await insist(lambda: self._ask(send))
        return upload.cid

    async def fetch(self, job: Hash, cid: Cid) -> bytes:
        """Get an input or the output of an open part, as its buyer or its worker.

        Raises Unavailable with the trait UNSERVED: `node_unreachable` (see `is_unreachable`),
        `blob_absent`. All other errors are about the client's own node, or a part that it does not
        know as open (`part_not_open`).
        """
        path = _path_of(cid, job)
        blob = await insist(lambda: self._ask(lambda node: node.read(path, BLOB_BYTES_MAX)))
        if not matches(cid, blob):
            raise Invalid("blob_mismatch", f"the node sent other bytes than {format_cid(cid)}")
        return blob

    async def _ask(self, question: Callable[[Transport], Awaitable[T]]) -> T:
        async with self._choosing:
            if self._chosen is None:
                greeted: Transport = await self._calls.nodes.ask(_greet)
                self._chosen = greeted
            node = self._chosen
        left = self._calls.nodes.tries
        while True:
            try:
                return await question(node)
            except Unavailable as fault:
                if not fault.has(Trait.AGAIN):
                    raise
                if not (left := left - 1):
                    if not await node.is_ready(is_fresh=True) and self._chosen is node:
                        self._chosen = None
                    raise
                await trio.sleep(max(PAUSE_S, hint_s(fault)))


def is_unreachable(fault: AiosError) -> bool:
    """Tell whether a fetch has failed because the two nodes cannot reach each other."""
    return fault.has(Trait.UNSERVED) and fault.has(Trait.SLOW)


async def insist[T](attempt: Callable[[], Awaitable[T]]) -> T:
    """Repeat an attempt while the node may be a few blocks behind, or the other may still dial it.

    The caller waits, so that no transfer keeps its place at the node meanwhile.
    """
    deadline_s = trio.current_time() + MEETING_S
    while True:
        try:
            return await attempt()
        except Unavailable as fault:
            if not fault.has(Trait.EARLY, Trait.SLOW) or trio.current_time() >= deadline_s:
                raise
        await trio.sleep(PAUSE_S)


async def _greet(node: Transport) -> Transport:
    await node.call("transit.node", {})
    return node


def _path_of(cid: Cid, job: Hash | None) -> str:
    return f"/transit/{format_cid(cid)}" + ("" if job is None else f"/{job.hex()}")
