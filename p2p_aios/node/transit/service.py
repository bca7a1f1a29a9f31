"""Takes and fetches encrypted blobs, for the clients of the RPC and for the node's own duties.

Rows and outputs that are fetched for a client only pass through, so no quota can stop them.
"""

import math
import random
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, Protocol

import trio

from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.network.identity import address_of
from p2p_aios.node.chain.candidate import Candidate
from p2p_aios.node.chain.finality import Finality
from p2p_aios.node.chain.local_chain import Chain
from p2p_aios.node.keyed_locks import KeyedLocks
from p2p_aios.node.transit.demands import DemandedFetches
from p2p_aios.node.transit.holding import HeldBlobs
from p2p_aios.node.transit.parts import NeededParts, TransitPart
from p2p_aios.node.transit.places import PullPurpose
from p2p_aios.sdk.transit import insist
from p2p_aios.storage.blob_files import name_draft
from p2p_aios.storage.blobs import BlobStore
from p2p_aios.storage.transit import TransitClaim, TransitPurpose, TransitStore
from p2p_aios.system.refusal import attempting
from p2p_aios.types.confidential import CheckStage, NodeAddress
from p2p_aios.types.request import CHUNK_BYTES_MAX, BlobChunk, GetBlob
from p2p_aios.types.transit import PULL_S_MAX, TransitSender, TransitUpload
from p2p_aios.units import Address, Cid, Hash

TICK_S: Final = 1.0
VISITED_MAX: Final = 64
"""Nodes that this one dials in a tick, so that they can fetch from it."""
LOOKED_MAX: Final = 512
"""Parts that are read for this."""


class TransitLinks(Protocol):
    """The way to other nodes."""

    def address(self) -> NodeAddress: ...

    async def connect(self, nodes: Sequence[NodeAddress]) -> None:
        """Dial those that are not connected, as far as this is allowed and quickly possible."""

    async def pull(
        self,
        nodes: Sequence[NodeAddress],
        cid: Cid,
        draft: Path,
        bytes_max: int,
        purpose: PullPurpose,
        /,
    ) -> None:
        """Write a checked blob from one of these nodes. Raises the failure of the first one."""

    def was_crowded(self, since_s: float, /) -> bool:
        """Tell whether a demand can have waited since then, for transfers from other nodes."""


class NoLinks:
    """For a node without peers."""

    def __init__(self, peer: bytes) -> None:
        self._address = address_of("", peer)

    def address(self) -> NodeAddress:
        return self._address

    async def connect(self, nodes: Sequence[NodeAddress]) -> None:
        pass

    async def pull(self, nodes: Sequence[NodeAddress], cid: Cid, *_: object) -> None:
        raise absent(cid) if self._address in nodes else unreachable()

    def was_crowded(self, _since_s: float) -> bool:
        return False


class TransitService:
    """Implements `rpc.chain.running.TransitNode`."""

    def __init__(
        self, chain: Chain, finality: Finality, blobs: BlobStore, links: TransitLinks
    ) -> None:
        self.store = TransitStore(blobs)
        self._parts, self._links = NeededParts(chain), links
        self.held = HeldBlobs(self.store, self._parts)
        self.demanded = DemandedFetches()
        self._fetching: KeyedLocks[tuple[Cid, bytes, bool]] = KeyedLocks()
        """Also by part, or for a model by buyer: another may name the same blob at a slow node.
        No duty waits for a client."""
        finality.listen(lambda final, _: self._follow(final))

    async def run(self) -> None:
        """Delete blobs, and dial those who need the others, until cancelled."""
        while True:
            await trio.sleep(TICK_S)
            await self.held.sweep()
            await self._links.connect(self._list_readers())

    async def node(self) -> NodeAddress:
        return self._links.address()

    async def has(self, cid: Cid) -> bool:
        return cid in self.store.sizes

    def was_crowded(self, since_s: float) -> bool:
        """As `TransitLinks.was_crowded`."""
        return self._links.was_crowded(since_s)

    async def offer(self, upload: TransitUpload, sender: TransitSender) -> bool:
        claim, owned_max = self._claim(upload, sender)
        return await self.held.offer(claim, upload.size, owned_max)

    async def adopt(self, draft: Path, upload: TransitUpload, sender: TransitSender) -> None:
        claim, owned_max = self._claim(upload, sender)
        await self.held.keep(draft, claim, upload.size, owned_max)

    async def lend(self, job: Hash, cid: Cid, account: Address | None) -> Path:
        return await self._find(self._require_party(job, account), cid, is_duty=False)

    async def put(self, blob: bytes, job: Hash | None = None) -> Cid:
        """Hold a blob of the node's own worker. As `sdk.transit.TransitCalls.put`."""
        upload = TransitUpload(cid_of(blob), len(blob), job)
        draft = name_draft(self.store.drafts, is_duty=True)
        try:
            if await insist(lambda: self.offer(upload, TransitSender())):
                with attempting("storage_failed", "store a blob"):
                    await trio.to_thread.run_sync(draft.write_bytes, blob)
                await self.adopt(draft, upload, TransitSender())
        finally:
            draft.unlink(missing_ok=True)
        return upload.cid

    async def fetch(self, job: Hash, cid: Cid) -> bytes:
        """Get a blob for a duty, and keep it in a dispute. As `sdk.transit.TransitCalls.fetch`."""
        path = await insist(lambda: self._find(self._parts.require(job), cid, is_duty=True))
        try:
            with attempting("storage_failed", "read a blob"):
                return await trio.to_thread.run_sync(path.read_bytes)
        finally:
            if path.parent == self.store.drafts:
                path.unlink(missing_ok=True)

    async def read_chunk(self, asked: GetBlob) -> BlobChunk:
        """Answer another node. Raises Unavailable(`blob_absent`)."""

        def read() -> bytes:
            with self.store.path(asked.cid).open("rb") as file:
                file.seek(asked.offset)
                return file.read(CHUNK_BYTES_MAX)

        size = self.store.sizes.get(asked.cid)
        if size is not None and await self.held.find(asked.cid):
            with suppress(OSError):
                return BlobChunk(size, asked.offset, await trio.to_thread.run_sync(read))
        raise absent(asked.cid)

    def _follow(self, final: Sequence[Candidate]) -> None:
        self._parts.follow(block.execution.writes for block in final)
        self.held.review()

    def _require_party(self, job: Hash, account: Address | None) -> TransitPart:
        part = self._parts.require(job)
        if account not in (None, part.buyer, part.worker):
            raise Invalid("part_not_yours", "sign in with the key of the part's buyer or worker")
        return part

    def _claim(
        self, upload: TransitUpload, sender: TransitSender
    ) -> tuple[TransitClaim, int | None]:
        """The claim for an upload, and its quota. The chain limits the results of a worker."""
        cid, account = upload.cid, sender.account
        if upload.job is None:
            return TransitClaim(cid, TransitPurpose.ORDER, account), sender.bytes_max
        part = self._require_party(upload.job, account)
        if upload.size > part.bytes_max(cid):
            raise Invalid("blob_too_large", f"it may have at most {part.bytes_max(cid)} bytes")
        is_result = cid == part.output or (part.output is None and cid not in part.inputs)
        if is_result and account in (None, part.worker):
            return TransitClaim(cid, TransitPurpose.RESULT, account, part.id), None
        _require_named(part, cid)
        if part.output is None:
            return TransitClaim(cid, TransitPurpose.ORDER, account, part.id), sender.bytes_max
        return TransitClaim(cid, TransitPurpose.EVIDENCE, account, part.id), 2 * part.held_max

    async def _find(self, part: TransitPart, cid: Cid, *, is_duty: bool) -> Path:
        _require_named(part, cid)
        whose = part.buyer if part.is_model(cid) else part.id
        async with self._fetching.take((cid, whose, is_duty)):
            nodes, claim = self._parts.nodes_of(part), None
            if is_duty and nodes.panel:
                # Models are large, and must leave room for the outputs that buyers demand.
                owner = None if cid == part.output else part.buyer
                claim = TransitClaim(cid, TransitPurpose.AUDIT, owner, part.id)
            elif part.is_model(cid):
                claim = TransitClaim(cid, TransitPurpose.ORDER, part.buyer)
            if (path := await self.held.find(cid)) is None:
                sources = nodes.sources(is_output=cid == part.output)
                duty = (
                    PullPurpose.DEMAND if nodes.stage is CheckStage.DEMANDED else PullPurpose.DUTY
                )
                purpose = duty if is_duty else PullPurpose.CLIENT
                path = await self._pull(sources, cid, part.bytes_max(cid), purpose)
            elif self.store.sizes.get(cid, 0) > part.bytes_max(cid):
                raise absent(cid)  # An upload that names no part may be larger.
            elif claim is not None and claim.job is None:
                return path
            if claim is not None:
                with suppress(Unavailable, OSError), trio.CancelScope(shield=True):
                    await self.held.keep(path, claim, path.stat().st_size, part.held_max)
                    return self.store.path(cid)
            return path

    async def _pull(
        self, sources: Sequence[NodeAddress], cid: Cid, bytes_max: int, purpose: PullPurpose
    ) -> Path:
        """A duty has its own deadline. Its wait for a turn must not count as a failure."""
        if not sources:
            raise absent(cid)
        draft = name_draft(self.store.drafts, is_duty=purpose is not PullPurpose.CLIENT)
        try:
            with (
                attempting("storage_failed", "store a blob"),
                trio.move_on_after(PULL_S_MAX if purpose is PullPurpose.CLIENT else math.inf),
            ):
                await self._links.pull(sources, cid, draft, bytes_max, purpose)
                return draft
            raise unreachable()
        except BaseException:
            draft.unlink(missing_ok=True)
            raise

    def _list_readers(self) -> list[NodeAddress]:
        """The nodes that may want a blob from this one, but may be unable to dial it."""
        panel: list[NodeAddress] = []
        parties: list[NodeAddress] = []
        held = self.held.parts()
        # By chance, so that the dead addresses of some parts cannot keep out the others.
        for part in random.sample(held, min(len(held), LOOKED_MAX)):
            nodes = self._parts.nodes_of(part)
            panel += nodes.panel
            if part.output is None:
                parties += nodes.worker
            elif part.output in self.store.sizes:
                parties += nodes.buyer
        return [*set(panel), *list(dict.fromkeys(parties))[:VISITED_MAX]]


def absent(cid: Cid) -> Unavailable:
    message = f"the node that should have {format_cid(cid)} does not serve it"
    return Unavailable("blob_absent", message, Trait.UNSERVED)


def unreachable() -> Unavailable:
    return Unavailable(
        "node_unreachable",
        "this node and that of the other party cannot reach each other, or only too slowly; one "
        "of them needs an open port, and behind NAT also network.announce",
        Trait.UNSERVED,
        Trait.SLOW,
    )


def _require_named(part: TransitPart, cid: Cid) -> None:
    if cid not in part.blobs:
        raise Unavailable(
            "part_not_open",
            f"as far as this node knows, the part does not need {format_cid(cid)}",
            Trait.EARLY if part.output is None else Trait.GONE,
        )
