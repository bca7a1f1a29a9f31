"""A whole chain in one process, without consensus and without a network.

One validator makes a block whenever it is asked to. All else is the code of a real node: admission,
mempool, execution, receipts, store, blobs, and the answers of the RPC. So a `Solo` can be served to
clients (`p2p_aios.rpc.server`), and it can run through hundreds of blocks in a second.
"""

import tempfile
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final

import trio

from p2p_aios.consensus.committee import Roster, assemble_certificate
from p2p_aios.crypto.beacon import BeaconChain, beacon_chain, beacon_seed
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import require
from p2p_aios.ledger.environment import epoch_of
from p2p_aios.ledger.lookup import read_beacon_position, read_committee
from p2p_aios.network.identity import peer_id_of
from p2p_aios.node.chain.candidate import Candidate, Slot
from p2p_aios.node.chain.finality import Finality
from p2p_aios.node.chain.local_chain import Chain, open_chain
from p2p_aios.node.diagnosis.problems import Problems
from p2p_aios.node.peers.blobs import BlobService
from p2p_aios.node.peers.catchup import SyncDriver
from p2p_aios.node.pool.transactions import TransactionPool
from p2p_aios.node.serving.running import LocalNode
from p2p_aios.node.transit.service import NoLinks, TransitService
from p2p_aios.rpc.chain.feed import Feed
from p2p_aios.rpc.chain.running import RoundSettings, WantedItem
from p2p_aios.rpc.chain.stored import StoredBackend
from p2p_aios.sdk.client import require_success
from p2p_aios.storage.blobs import BlobStore
from p2p_aios.store.chain import ChainStore
from p2p_aios.store.writer import SerialWriter
from p2p_aios.types.action import Action
from p2p_aios.types.block import FinalizedBlock
from p2p_aios.types.genesis import Genesis, chain_id
from p2p_aios.types.receipt import BlockOutcome
from p2p_aios.types.rounds import ROUND_QUOTA_BYTES
from p2p_aios.types.transaction import CheckedTransaction
from p2p_aios.types.vote import Ballot, Certificate, Vote, VoteKind, ballot_digest
from p2p_aios.units import Hash, Millis, View

MEMORY: Final = Path("/dev/shm")
"""Folder in memory, where the system has one."""
IDLE_S: Final = 0.1
"""Time between two blocks of `Solo.run` while nothing is submitted."""

NOBODY: Final[Any] = SimpleNamespace(
    gossip=None,
    host=SimpleNamespace(is_connected=lambda _: False),
    peers=SimpleNamespace(connected=tuple),
    committee=SimpleNamespace(others=()),
)
"""The network of a node that has no peers."""


@dataclass(slots=True)
class LonelyRounds:
    """Implements `rpc.chain.running.RoundsNode` for a node that has no peers."""

    settings: RoundSettings

    async def fetch(self, wanted: WantedItem, draft: Path) -> bool:
        del wanted, draft
        return False


class Solo(StoredBackend):
    """The backend of the RPC on a chain that grows on demand. For `open_solo` only."""

    def __init__(self, chain: Chain, blobs: BlobStore, key: KeyPair) -> None:
        self.chain = chain
        self.blobs = blobs
        self.key = key
        """Of the only validator."""
        self.feed = Feed()
        self.round_node = LonelyRounds(RoundSettings(str(blobs.root / "rounds"), ROUND_QUOTA_BYTES))
        self._building = trio.Lock()
        self._news = trio.Event()
        self.restart()

    def restart(self) -> None:
        """Begin anew on the same chain, as a node that was stopped: what waits is forgotten."""
        self.transactions = TransactionPool(self.chain, NOBODY.gossip)
        self.transactions.mempool.on_change = lambda _: self._news.set()
        self.finality = Finality(self.chain)
        self.finality.listen(lambda final, _: self.transactions.forget_finalized(final))
        self.finality.listen(self._publish)
        self.blob_service = BlobService(self.chain, self.blobs, NOBODY)
        links = NoLinks(peer_id_of(self.key.secret))
        self._transit = TransitService(self.chain, self.finality, self.blobs, links)
        absent: Any = None
        # What `LocalNode` reads of `node.parts.Parts`, whose module loads libp2p and consensus.
        parts: Any = SimpleNamespace(
            chain=self.chain,
            network=NOBODY,
            transactions=self.transactions,
            catchup=SyncDriver(self.chain, NOBODY, self.transactions, self.finality),
            finality=self.finality,
            blobs=self.blob_service,
            transit=self._transit,
            rounds=self.round_node,
            key=self.key,
            voting=None,
            gateway=None,
            work=None,
            problems=Problems(),
        )
        super().__init__(self.chain.snapshot, LocalNode(parts, absent))

    @property
    def transit(self) -> TransitService:
        return self._transit

    @property
    def waiting(self) -> tuple[CheckedTransaction, ...]:
        """What the next block will include, in this order."""
        ancestry = self.chain.ancestry(self.chain.tip.hash)
        return self.transactions.select(ancestry, self.chain.params.block_transactions_max)

    async def finalize(self, others: Sequence[CheckedTransaction] = ()) -> FinalizedBlock:
        """Make the next block of all that waits, and make it final.

        others: transactions that come first in the block, and never were in this node's mempool.
        """
        async with self._building:
            chain = self.chain
            ancestry = chain.ancestry(chain.tip.hash)
            candidate, rejected = await chain.build(
                ancestry, self.next_slot(), (*others, *self.waiting)
            )
            self.transactions.drop(rejected)
            certificate = self._certify(candidate)
            await self.finality.finalize([candidate.hash], certificate)
            await self._transit.held.sweep()
            return FinalizedBlock(candidate.block, certificate)

    async def act(self, *signed: tuple[KeyPair, Action]) -> list[Hash]:
        """Sign these actions, and make a block with all of them; the transactions' ids.

        Raises Invalid and Unavailable as `submit`, and Invalid with the first failed one's code.
        """
        ids = [await self.transactions.submit_own(key, action) for key, action in signed]
        await self.finalize()
        for id in ids:
            status = require(await self.transaction(id), "the node knows what it was sent")
            require_success(status)
        return ids

    async def run(self, idle_s: float = IDLE_S) -> None:
        """Make a block as soon as something waits, and every `idle_s` seconds, until cancelled."""
        while True:
            final = await self.finalize()
            self._news = trio.Event()
            # What waits although the last block had room must wait for a later one.
            if not (self.waiting and final.block.transactions):
                with trio.move_on_after(idle_s):
                    await self._news.wait()

    def next_slot(self) -> Slot:
        chain, tip, address = self.chain, self.chain.tip, self.key.address
        epoch = epoch_of(tip.height + 1, chain.params)
        with chain.state() as state:
            position = require(
                read_beacon_position(state, address, epoch), "the only validator is registered"
            )
        beacon = _beacon(self.key.secret, chain.genesis.network, chain.params.beacon_chain_length)
        now = Millis(tip.timestamp_ms + chain.params.block_interval_ms)
        # The view grows with the height: there is one block in each, and no view fails.
        return Slot(epoch, View(tip.height + 1), now, address, beacon.reveal(position.reveals))

    def _certify(self, candidate: Candidate) -> Certificate:
        header = candidate.block.header
        ballot = Ballot(VoteKind.FINALIZE, header.epoch, header.view, candidate.hash)
        with self.chain.state() as state:
            committee = read_committee(state, header.epoch)
        assert committee is not None
        signature = self.key.sign_digest(ballot_digest(self.chain.chain_id, ballot))
        return require(
            assemble_certificate(Roster(committee), [Vote(ballot, 0, signature)]),
            "the only validator is the whole committee",
        )

    def _publish(self, final: tuple[Candidate, ...], certificate: Certificate) -> None:
        for each in final:
            outcome = BlockOutcome(tuple(each.execution.receipts), tuple(each.execution.events))
            self.feed.publish(FinalizedBlock(each.block, certificate), outcome)


@asynccontextmanager
async def open_solo[S: Solo](
    genesis: Genesis,
    key: KeyPair,
    kind: type[S] = Solo,  # type: ignore[assignment]
    place: Path | None = None,
) -> AsyncIterator[S]:
    """A chain of its own, in memory. `key` is that of the only validator in `genesis`.

    The validator's beacon must be the first one of its key, as `p2p_aios.node.genesis` makes it.
    place: a folder that has the chain while it runs, instead of the memory.
    """
    if place is None and MEMORY.is_dir():
        place = MEMORY
    with tempfile.TemporaryDirectory(prefix="aios-solo-", dir=place) as name:
        folder = Path(name)
        with ChainStore.open(folder / "chain", chain_id(genesis), sync=False) as store:
            chain = await open_chain(genesis, store, SerialWriter())
            blobs = BlobStore(folder / "blobs", blob_bytes_max=chain.params.blob_bytes_max)
            try:
                yield kind(chain, blobs, key)
            finally:
                blobs.close()


@cache
def _beacon(secret: bytes, network: str, length: int) -> BeaconChain:
    return beacon_chain(beacon_seed(secret, network), length)
