"""Checks received blocks against their request, and keeps them until they can be delivered.

The *edge* is the last delivered block, or at first our latest block. A *run* consists of the blocks
that follow the edge without a gap, linked by their parent hashes, within one epoch. Its committee
is known when the edge has been executed. The certificate of the last block confirms the whole run,
because each block contains the hash of its parent.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise

from p2p_aios.errors import Invalid
from p2p_aios.sync.events import Peer, Penalize
from p2p_aios.types.block import FinalizedBlock, block_hash, held_bytes, transactions_root
from p2p_aios.types.request import GetBlocks
from p2p_aios.types.vote import Certificate, VoteKind
from p2p_aios.units import Hash, Height

_SEAT_BYTES = 128
"""Memory for one signature of a certificate."""


@dataclass(frozen=True, slots=True)
class ReceivedBlock:
    block: FinalizedBlock
    hash: Hash
    peer: Peer
    size: int
    """Approximate memory in bytes."""


@dataclass(frozen=True, slots=True)
class Blame:
    """Peers whose blocks were dropped, because they are wrong or may be wrong."""

    proved: tuple[Penalize, ...] = ()
    doubted: tuple[Peer, ...] = ()

    def peers(self) -> tuple[Peer, ...]:
        return (*(each.peer for each in self.proved), *self.doubted)


class Window:
    def __init__(self, height: Height, hash: Hash) -> None:
        self.edge_height, self.edge_hash = height, hash
        self.reach = int(height)
        """Height of the last block after the edge without a gap."""
        self.bytes_held = 0
        self._held: dict[int, ReceivedBlock] = {}

    def __contains__(self, height: int) -> bool:
        return height in self._held

    def __len__(self) -> int:
        return len(self._held)

    def move_edge(self, height: Height, hash: Hash) -> None:
        """Move the edge, and drop all blocks up to it."""
        self.edge_height, self.edge_hash = height, hash
        for passed in [held for held in self._held if held <= height]:
            self._drop(passed)
        self.reach = int(height)
        self._extend_reach()

    def hold(
        self, peer: Peer, blocks: tuple[FinalizedBlock, ...], hashes: tuple[Hash, ...]
    ) -> None:
        """Keep checked blocks. Blocks up to the edge and known blocks are ignored."""
        for block, digest in zip(blocks, hashes, strict=True):
            height = block.block.header.height
            if height > self.edge_height and height not in self._held:
                held = ReceivedBlock(block, digest, peer, _size_of(block))
                self._held[height] = held
                self.bytes_held += held.size
        self._extend_reach()

    def take_run(
        self, verify: Callable[[Certificate], bool]
    ) -> tuple[tuple[ReceivedBlock, ...], Blame]:
        """Remove and return the longest run with a valid certificate, and move the edge to its end.

        If a peer is to blame, its blocks are dropped, and the caller should call again.
        """
        run = list(self._run())
        for last in range(len(run) - 1, -1, -1):
            held = run[last]
            if held.block.certificate is None:
                continue
            if not verify(held.block.certificate):
                height = held.block.block.header.height
                return (), self._blame(held.peer, "certificate_invalid", f"at height {height}")
            self.move_edge(held.block.block.header.height, held.hash)
            return tuple(run[: last + 1]), Blame()
        return (), self._blame_broken_link(run)

    def drop_all(self) -> tuple[Peer, ...]:
        """Drop all blocks. Returns the peers that sent them."""
        senders = sorted({held.peer for held in self._held.values()})
        self._held.clear()
        self.bytes_held, self.reach = 0, int(self.edge_height)
        return tuple(senders)

    def drop_open_end(self) -> tuple[Peer, ...]:
        """Drop all blocks of the peer that sent the last block of the run. Returns this peer."""
        run = list(self._run())
        if not run:
            return ()
        self._drop_of(run[-1].peer)
        return (run[-1].peer,)

    def _drop_of(self, peer: Peer) -> None:
        for height in [h for h, held in self._held.items() if held.peer == peer]:
            self._drop(height)

    def _run(self) -> Iterator[ReceivedBlock]:
        parent, height, epoch = self.edge_hash, int(self.edge_height) + 1, None
        while height in self._held:
            held = self._held[height]
            header = held.block.block.header
            if header.parent != parent or header.epoch != (
                header.epoch if epoch is None else epoch
            ):
                return
            yield held
            parent, height, epoch = held.hash, height + 1, header.epoch

    def _blame_broken_link(self, run: list[ReceivedBlock]) -> Blame:
        """Find out why a run without a certificate ends.

        If the next block is missing, nobody is to blame. If it has another parent or belongs to a
        new epoch, somebody is: the last block of an epoch always has a certificate.
        """
        after = self._held.get(self.edge_height + len(run) + 1)
        if after is None:
            return Blame()
        header = after.block.block.header
        if not run:
            message = f"block {header.height} does not follow our finalized block"
            return self._blame(after.peer, "range_unlinked", message)
        # One of two peers sent wrong blocks, but we cannot know which. So both are dropped, and the
        # next peer can answer up to a certificate. The peer whose answer ends without a certificate
        # is the suspect, because an honest answer ends with one if possible.
        doubted = self.drop_open_end()
        self._drop_of(after.peer)
        return Blame(doubted=doubted)

    def _blame(self, peer: Peer, code: str, message: str) -> Blame:
        self._drop_of(peer)
        return Blame(proved=(Penalize(peer, code, message),))

    def _drop(self, height: int) -> None:
        self.bytes_held -= self._held.pop(height).size
        self.reach = min(self.reach, height - 1)

    def _extend_reach(self) -> None:
        while self.reach + 1 in self._held:
            self.reach += 1


def _size_of(block: FinalizedBlock) -> int:
    seats = len(block.certificate.seats) if block.certificate else 0
    return held_bytes(block.block) + seats * _SEAT_BYTES


def check_answer(asked: GetBlocks, blocks: Sequence[FinalizedBlock]) -> tuple[Hash, ...]:
    """Check heights, parents and bodies of the blocks in an answer. Returns their hashes.

    This checks that each certificate belongs to its block. Its signatures are checked later.
    Raises Invalid: `range_too_long`, `range_heights`, `range_unlinked`, `range_body`,
    `range_certificate`.
    """
    if len(blocks) > asked.count:
        raise Invalid(
            "range_too_long",
            f"the answer has {len(blocks)} blocks, but {asked.count} were requested",
        )
    hashes = []
    for height, each in enumerate(blocks, start=asked.start):
        header = each.block.header
        if header.height != height:
            raise Invalid(
                "range_heights", f"the answer has height {header.height} instead of {height}"
            )
        if header.tx_root != transactions_root(each.block.transactions):
            raise Invalid("range_body", f"the body of block {height} does not match its header")
        digest = block_hash(header)
        _check_certificate_form(each, digest)
        hashes.append(digest)
    for (parent, _), (digest, child) in pairwise(zip(hashes, blocks, strict=True)):
        if child.block.header.parent != parent:
            raise Invalid("range_unlinked", f"block {digest.hex()[:16]} has another parent")
    return tuple(hashes)


def _check_certificate_form(block: FinalizedBlock, digest: Hash) -> None:
    """The certificate must finalize this block in the same epoch, and not in an earlier view."""
    if block.certificate is None:
        return
    ballot, header = block.certificate.ballot, block.block.header
    fits = (
        ballot.kind == VoteKind.FINALIZE
        and ballot.block == digest
        and ballot.epoch == header.epoch
        and ballot.view >= header.view
    )
    if not fits:
        raise Invalid(
            "range_certificate",
            f"the certificate at height {header.height} belongs to another block",
        )
