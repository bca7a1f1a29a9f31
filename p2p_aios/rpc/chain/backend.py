"""The interface between the RPC and its node.

Finalized state, blocks and transactions are on disk. The running node knows everything else.
Methods that read the state after an earlier block raise Invalid(`unknown_block`) or
Unavailable(`height_pruned`) if this node does not have it. All methods can raise `Invalid` or
`Unavailable`, and the client gets the same codes. The result None means that nothing was found.
"""

from collections.abc import Sequence
from pathlib import Path
from typing import BinaryIO, Protocol, TypeVar

from p2p_aios.errors import AiosError
from p2p_aios.ledger.compute.queries import JobView
from p2p_aios.ledger.query import Query
from p2p_aios.rpc.chain.running import RoundsNode, Submission, TransitNode
from p2p_aios.rpc.work.history import WorkHistory
from p2p_aios.types.block import FinalizedBlock
from p2p_aios.types.compute import JobId
from p2p_aios.types.genesis import Genesis
from p2p_aios.types.history import AccountHistory, HistoryPlace
from p2p_aios.types.proof import FinalityProof, StateProof, StateRange
from p2p_aios.types.receipt import BlockOutcome
from p2p_aios.types.retention import Retention
from p2p_aios.types.views import NodeStatus, PeerView, TransactionStatus
from p2p_aios.units import Address, Cid, Hash, Height

P = TypeVar("P")
V = TypeVar("V")


class Backend(Protocol):
    """What the RPC needs from a node. Many tasks call it at the same time."""

    @property
    def chain_id(self) -> Hash: ...

    @property
    def transit(self) -> TransitNode: ...

    @property
    def rounds(self) -> RoundsNode | None:
        """None if it has no round store."""
        ...

    async def status(self) -> NodeStatus: ...

    async def peers(self) -> tuple[PeerView, ...]: ...

    async def genesis(self) -> Genesis: ...

    async def height(self) -> Height:
        """Height of the last finalized block."""
        ...

    async def first_height(self) -> Height:
        """From this height on, the node has all blocks. 1 if it lacks none."""
        ...

    async def block_at(self, height: Height) -> FinalizedBlock | None:
        """The finalized block at `height`. There is none at height 0.

        Raises Unavailable(`history_pruned`) if it is too old, as `outcome_at` does.
        """
        ...

    async def height_of(self, block: Hash) -> Height | None:
        """Height of a finalized block."""
        ...

    async def outcome_at(self, height: Height) -> BlockOutcome | None: ...

    async def submit(self, raw: bytes, replaces: Hash | None = None) -> Hash:
        """Add a transaction to the mempool and send it to peers. Returns its id.

        It can only replace the waiting transaction with the id `replaces`. If the same transaction
        already waits or is final, this returns its id again. Raises Invalid if the transaction is
        not admissible; Unavailable(`mempool_full`, `node_syncing`).
        """
        ...

    async def submit_ahead(self, submissions: tuple[Submission, ...]) -> AiosError | None:
        """Submit several transactions together. `submit` then returns the result of each.

        A backend for which this is not faster only checks them. Returns the refusal if all of
        them meet an overload, so that `submit` need not be called.
        """
        ...

    async def check_ahead(self, raws: tuple[bytes, ...]) -> None:
        """Check form and signature of several transactions before they are submitted.

        An error is raised only when the transaction is submitted.
        """
        ...

    async def transaction(self, id: Hash) -> TransactionStatus | None: ...

    async def read(self, query: Query[P, V], asked: P, height: Height | None = None) -> V | None:
        """Answer a query from the state after the block at `height`, by default from the latest
        state.

        If the latest state no longer has the answer, an earlier state is used. Returns None if
        nothing is found.
        """
        ...

    def may_read(self, account: Address | None) -> bool:
        """As `may_read` of the latest state. It does not wait, so no answer leaves meanwhile."""
        ...

    def next_nonce(self, account: Address, nonce: int) -> int:
        """Nonce for the account's next transaction: the finalized `nonce` plus the number of its
        waiting transactions in the mempool."""
        ...

    async def history(
        self, account: Address, before: HistoryPlace | None, limit: int
    ) -> AccountHistory:
        """At most `limit` entries of an account, newest first. All are older than `before`.

        Raises Unavailable(`history_off`, `history_unready`).
        """
        ...

    def work_history(self) -> WorkHistory:
        """What workers have done, and when jobs ran. Raises as `history`."""
        ...

    async def closed_jobs(self, after: JobId | None, limit: int) -> tuple[JobView, ...]:
        """Settled and refunded jobs of the latest state, in order of id. The state has no list of
        them."""
        ...

    async def prove_state(self, key: bytes, height: Height | None) -> StateProof:
        """Proof of the record at `key`, by default after the last finalized block.

        Also raises Unavailable(`finality_unproven`).
        """
        ...

    async def state_range(
        self, height: Height, first: Hash | None, limit: int, contributions: bool = False
    ) -> StateRange:
        """At most `limit` records of the state after the block at `height`, from path `first` on.

        contributions: those of the contribution trie instead of the state trie (`trie.roots`).

        Raises Invalid(`unknown_block`), Unavailable(`height_pruned`).
        """
        ...

    async def prove_block(self, height: Height | None) -> FinalityProof:
        """Proof that a block is final. Raises as `prove_state`, but blocks are never pruned."""
        ...

    @property
    def uploads(self) -> Path:
        """Folder for the files that `put_blob` takes over."""
        ...

    async def put_blob(self, draft: Path, cid: Cid, is_own: bool = False) -> None:
        """Store a file from `uploads` that has the content of `cid` and is flushed to disk.

        Peers can then fetch the blob. Raises Invalid(`blob_too_large`), Unavailable(`storage_full`,
        `storage_failed`).
        """
        ...

    async def withdraw_blob(self, cid: Cid) -> None:
        """Delete a blob that was stored only with `is_own`, and that nobody else needs."""
        ...

    async def open_blob(self, cid: Cid, fetched_bytes_max: int = 0) -> BinaryIO | None:
        """Open a blob that this node has. Otherwise, fetch it from peers within their time-out, if
        it has at most `fetched_bytes_max` bytes.

        The caller closes the file.
        """
        ...

    async def has_blob(self, cid: Cid) -> bool:
        """Whether this node's own store has the blob."""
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
