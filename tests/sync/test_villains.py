"""A node that is far behind, honest peers of whom one suffices, and villains of every kind.

Whatever the seed: it arrives at the true tip, is handed nothing but the true chain, in order, and
no honest peer is ever penalized.
"""

import heapq
import sys
from collections.abc import Callable
from dataclasses import replace
from random import Random

import pytest

from p2p_aios.sync.events import (
    Ask,
    BlocksReceived,
    Deliver,
    PeerAnnounced,
    Penalize,
    RequestFailed,
    SyncEvent,
    SyncTick,
    TipFinalized,
)
from p2p_aios.sync.planner import HELD_BYTES_MAX, OVERDUE_MAX, REQUESTS_MAX, SyncPlanner
from p2p_aios.sync.window import Window
from p2p_aios.types.block import Block, FinalizedBlock, block_hash
from p2p_aios.types.request import RESPONSE_BYTES_MAX, GetBlocks
from p2p_aios.units import Height, Millis
from tests.sync.chain_world import (
    CHAIN_ID,
    Serve,
    altered,
    chain,
    child_of,
    honest,
    is_signed,
    without_certificates,
)

LENGTH = 500
TRUTH = {
    "every block certified": chain(LENGTH, body=(b"t",)),
    "one in seven certified": chain(LENGTH, lambda height: height % 7 == 0),
    "ends of epochs only": chain(LENGTH, lambda _: False),
}
FORK = chain(2 * LENGTH, mark=b"fork", signed=False)


def forger(asked: GetBlocks) -> tuple[FinalizedBlock, ...]:
    """Invents uncertified blocks to no end."""
    parent, blocks = block_hash(FORK[asked.start - 1].block.header), []
    for height in range(asked.start, asked.start + asked.count):
        block = child_of(parent, height, mark=b"forged", epoch=0)
        blocks.append(FinalizedBlock(block, None))
        parent = block_hash(block.header)
    return tuple(blocks)


def silent(_: GetBlocks) -> None:
    return None


def empty(_: GetBlocks) -> tuple[FinalizedBlock, ...]:
    return ()


def emptied(block: FinalizedBlock) -> FinalizedBlock:
    header = replace(block.block.header, tx_root=CHAIN_ID)
    return replace(block, block=Block(header, block.block.transactions), certificate=None)


def villains(truth: list[FinalizedBlock]) -> dict[str, Serve]:
    serve = honest(truth)
    return {
        "silent": silent,
        "empty": empty,
        "forger": forger,
        "forker": honest(FORK),
        "hider": without_certificates(serve),
        "mangler": altered(serve, emptied),
        "mixer": altered(serve, lambda b: FORK[b.block.header.height - 1], index=0),
        "dripper": lambda asked: truth[asked.start - 1 : asked.start],
    }


class World:
    """One planner, its peers, and a queue of what happens when."""

    def __init__(self, seed: int, truth: list[FinalizedBlock], peers: dict[bytes, Serve]) -> None:
        self.random, self.truth, self.peers = Random(seed), truth, peers
        self.queue: list[tuple[int, int, SyncEvent]] = []
        self.sequence, self.now_ms, self.open = 0, 0, 0
        self.delivered: list[FinalizedBlock] = []
        self.penalized: set[bytes] = set()
        self.planner = SyncPlanner(Height(0), CHAIN_ID, is_signed, Millis(0))

    def later(self, delay_ms: int, event: SyncEvent) -> None:
        self.sequence += 1
        heapq.heappush(self.queue, (self.now_ms + delay_ms, self.sequence, event))

    def run(self, until_ms: int) -> None:
        for peer in self.peers:
            claim = LENGTH if peer.startswith(b"honest") else self.random.choice([LENGTH, 900])
            self.later(self.random.randrange(500), PeerAnnounced(peer, Height(claim)))
        while self.queue and self.now_ms < until_ms and len(self.delivered) < LENGTH:
            self.now_ms, _, event = heapq.heappop(self.queue)
            for output in self.planner.step(event, Millis(self.now_ms)):
                self.act(output)
            wake_ms = self.planner.wake_at_ms(Millis(self.now_ms))
            if wake_ms is not None and (not self.queue or wake_ms < self.queue[0][0]):
                self.later(max(0, wake_ms - self.now_ms), SyncTick())
            assert len(self.planner._open) <= REQUESTS_MAX + OVERDUE_MAX
            assert self.planner._window.bytes_held <= HELD_BYTES_MAX + RESPONSE_BYTES_MAX

    def act(self, output: object) -> None:
        if isinstance(output, Ask):
            delay_ms = self.random.randrange(5, 400)
            blocks = self.peers[output.peer](output.request)
            if blocks is None:
                self.later(delay_ms + 10_000, SyncTick())
            elif self.random.random() < 0.03:
                self.later(delay_ms, RequestFailed(output.peer, output.number))
            else:
                self.later(delay_ms, BlocksReceived(output.peer, output.number, tuple(blocks)))
        elif isinstance(output, Deliver):
            self.delivered += output.blocks
            certificate = output.blocks[-1].certificate
            assert certificate is not None
            assert is_signed(certificate)
            tip = output.blocks[-1].block.header
            self.later(self.random.randrange(200), TipFinalized(tip.height, block_hash(tip)))
        elif isinstance(output, Penalize):
            self.penalized.add(output.peer)


def check(seed: int, truth_name: str, names: list[str], until_ms: int = 3_600_000) -> World:
    truth = TRUTH[truth_name]
    kinds = villains(truth)
    peers: dict[bytes, Serve] = {b"%s" % name.encode(): kinds[name] for name in names}
    honest_count = Random(seed).randint(1, 3)
    peers |= {b"honest-%d" % number: honest(truth) for number in range(honest_count)}
    world = World(seed, truth, peers)
    world.run(until_ms)
    where = f"seed {seed}, {truth_name}, {names}"
    # A certificate may be withheld where a later one vouches for the block; the block may not.
    true_blocks = [each.block for each in truth]
    assert [each.block for each in world.delivered] == true_blocks[: len(world.delivered)], where
    assert len(world.delivered) == LENGTH, f"{where}: {len(world.delivered)} of {LENGTH} delivered"
    assert not any(peer.startswith(b"honest") for peer in world.penalized), where
    return world


@pytest.mark.parametrize("truth", TRUTH)
@pytest.mark.parametrize("villain", villains([]))
def test_each_villain_alone(villain: str, truth: str) -> None:
    for seed in range(3):
        check(seed, truth, [villain])


@pytest.mark.parametrize("seed", range(25))
def test_all_together(seed: int) -> None:
    random = Random(seed)
    names = random.sample(sorted(villains([])), random.randint(2, 8))
    check(seed, random.choice(sorted(TRUTH)), names)


@pytest.mark.parametrize("villain", ["forker", "mangler", "mixer"])
def test_provable_lies_are_penalized(villain: str) -> None:
    penalized: Callable[[int], bool] = lambda seed: (  # noqa: E731 - reads as the question it is
        villain.encode() in check(seed, "every block certified", [villain]).penalized
    )
    assert any(penalized(seed) for seed in range(5))


@pytest.mark.parametrize("truth", TRUTH)
@pytest.mark.parametrize("crowd", [5, 20, 80])
def test_a_crowd_of_stalling_peers_costs_seconds_not_the_sync(crowd: int, truth: str) -> None:
    """One honest peer among them: the chain grows by two blocks a second meanwhile."""
    for seed in range(3):
        peers: dict[bytes, Serve] = {b"silent-%d" % number: silent for number in range(crowd)}
        world = World(seed, TRUTH[truth], peers | {b"honest": honest(TRUTH[truth])})
        world.run(120_000)
        assert len(world.delivered) == LENGTH, f"seed {seed}: {len(world.delivered)} in 2 minutes"


def test_what_is_held_counts_as_much_as_it_takes() -> None:
    """A block of tiny transactions, which cost a liar little to send."""
    body = tuple(bytes((number >> 8, number & 255)) for number in range(16_384))
    (block,) = chain(1, body=body)
    window = Window(Height(0), CHAIN_ID)
    window.hold(b"liar", (block,), (block_hash(block.block.header),))
    assert window.bytes_held >= sum(sys.getsizeof(each) for each in body) + sys.getsizeof(body)


def test_honest_peers_alone_are_quick() -> None:
    world = check(1, "every block certified", [])
    assert world.now_ms < 20_000
