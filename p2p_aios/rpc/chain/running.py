"""The interface to the running node, for what is not in the finalized chain on disk.

The RPC answers everything else from the chain store. So it can run in its own process, and causes
little work for a node that votes.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Final, Protocol

from p2p_aios.codec.limits import Range, Size
from p2p_aios.errors import AiosError
from p2p_aios.types.retention import Retention
from p2p_aios.types.rounds import ADDED_CHUNKS_MAX, ITEM_BYTES_MAX
from p2p_aios.types.transaction import RawTransaction
from p2p_aios.types.transit import TransitSender, TransitUpload
from p2p_aios.types.views import NodeStatus, PeerView
from p2p_aios.units import Address, Cid, Hash

PULLS_MAX: Final = 8
"""Largest number of blobs that the node fetches from its peers for clients at the same time. This
can take minutes."""

SlotName = Annotated[str, Size(1, 16)]
"""A slot of the round store, as `str` writes it."""


@dataclass(frozen=True, slots=True)
class Undecided:
    """A transaction that is not in a finalized block."""

    raw: RawTransaction
    is_void: bool
    """Whether no block can include it any more."""
    replaced_by: Hash | None
    """The transaction that was included with its nonce instead."""


@dataclass(frozen=True, slots=True)
class Submission:
    """A transaction that a client sends."""

    raw: RawTransaction
    replaces: Hash | None = None
    """The only waiting transaction that it may replace."""


@dataclass(frozen=True, slots=True)
class RoundSettings:
    """Where a node has its round store, and its limits."""

    folder: Annotated[str, Size(1, 4096)]
    quota_bytes: int
    results_ms: int | None = None
    """For how long results are kept after the end of their study. None: for ever."""


@dataclass(frozen=True, slots=True)
class WantedItem:
    """An item of a round that the node lacks."""

    study: Hash
    slot: SlotName
    cid: Cid
    bytes_max: Annotated[int, Range(0, ITEM_BYTES_MAX)]
    place: Annotated[int, Range(0, ADDED_CHUNKS_MAX)] = 0
    """Its place in a sum. Chunks of the same place are mostly at the same peer."""


class RoundsNode(Protocol):
    """What a node does for the round store, which its RPC keeps (`rpc.rounds`)."""

    @property
    def settings(self) -> RoundSettings: ...

    async def fetch(self, wanted: WantedItem, draft: Path) -> bool:
        """Search an item at the peers. Returns whether `draft` has it now, checked.

        draft: an existing file among the store's drafts. Raises Unavailable(`storage_failed`).
        """
        ...


class TransitNode(Protocol):
    """What a node does for the encrypted blobs of confidential parts (`node.transit`)."""

    async def node(self) -> str:
        """Name this node for orders and contacts."""
        ...

    async def has(self, cid: Cid) -> bool: ...

    async def offer(self, upload: TransitUpload, sender: TransitSender) -> bool:
        """Tell whether the node needs the bytes of an upload. If not, it counts as done.

        Raises Unavailable: `upload_quota_used`, `storage_full`, `part_not_open`; Invalid:
        `part_not_yours`, `blob_too_large`.
        """
        ...

    async def adopt(self, draft: Path, upload: TransitUpload, sender: TransitSender) -> None:
        """Take over a checked file from `uploads`. Raises as `offer`."""
        ...

    async def lend(self, job: Hash, cid: Cid, account: Address | None) -> Path:
        """Find a blob of a part, here or with one attempt at other nodes.

        account: None for the operator. If the file is in `uploads`, the caller removes it. Raises
        Unavailable: `node_unreachable`, `blob_absent`, `part_not_open`; Invalid(`part_not_yours`).
        """
        ...


class RunningNode(Protocol):
    """The running node. Its methods can raise Invalid and Unavailable, and the client gets the same
    codes."""

    @property
    def uploads(self) -> Path:
        """Folder for files that `adopt_blob` takes over."""
        ...

    @property
    def transit(self) -> TransitNode: ...

    @property
    def rounds(self) -> RoundsNode | None:
        """None if it has no round store."""
        ...

    async def status(self) -> NodeStatus: ...

    async def peers(self) -> tuple[PeerView, ...]: ...

    async def metrics(self) -> bytes:
        """The metrics of the node, in the text format of Prometheus."""
        ...

    def next_nonce(self, account: Address, nonce: int) -> int:
        """Nonce for the account's next transaction: the finalized `nonce` plus the number of its
        waiting transactions in the mempool."""
        ...

    async def find_undecided(self, id: Hash) -> Undecided | None:
        """A transaction that this node has received. None if it is final, unknown or forgotten."""
        ...

    async def submit_all(self, submissions: Sequence[Submission]) -> list[Hash | AiosError]:
        """Add transactions to the mempool, in order, and send them to peers.

        Returns the id of each, or the Invalid or Unavailable with which it was refused.
        """
        ...

    async def has_blob(self, cid: Cid) -> bool:
        """Whether this node itself has the blob."""
        ...

    async def adopt_blob(self, draft: Path, cid: Cid, is_own: bool = False) -> None:
        """Store a file from `uploads` that has the content of `cid`. It is moved away from there.

        Raises Invalid(`blob_too_large`), Unavailable(`storage_full`, `storage_failed`).
        """
        ...

    async def retention(self, cids: Sequence[Cid]) -> Retention:
        """Until when this node keeps these blobs."""
        ...

    async def is_published(self, cid: Cid) -> bool:
        """Whether the blob is a block of a file that this node keeps for everybody."""
        ...

    async def keep_blobs(self, owner: Cid, cids: Sequence[Cid]) -> Sequence[Cid]:
        """Keep the blobs of the object `owner` until it is released. Returns the absent ones."""
        ...

    async def release_object(self, owner: Cid) -> bool:
        """Stop keeping the blobs of an object. Returns whether it was kept."""
        ...

    async def list_objects(self, after: Cid | None, limit: int) -> Sequence[Cid]:
        """Objects that this node keeps, in order of CID."""
        ...

    async def withdraw_blob(self, cid: Cid) -> None:
        """Delete a blob that was stored only with `is_own`, and that nobody else needs."""
        ...

    async def lend_blob(self, cid: Cid, fetched_bytes_max: int) -> Path | None:
        """A file with a blob. None if nobody has it.

        fetched_bytes_max: a larger blob is not fetched from peers. 0: the node asks nobody.

        If the file is in `uploads`, it was written only for this caller, who has to remove it.
        """
        ...
