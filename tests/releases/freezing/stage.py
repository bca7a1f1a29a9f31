"""A chain on which a script acts. Either the script makes the blocks, or a running node does."""

from collections import Counter
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, closing
from functools import cache
from pathlib import Path
from types import SimpleNamespace

import trio

from p2p_aios.consensus.committee import Roster, assemble_certificate
from p2p_aios.crypto.beacon import beacon_chain, beacon_seed
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.environment import epoch_of
from p2p_aios.ledger.lookup import read_account, read_beacon_position, read_committee
from p2p_aios.ledger.signing import expiry, sign_action
from p2p_aios.ledger.state import State
from p2p_aios.node.chain.candidate import Slot
from p2p_aios.node.chain.local_chain import open_chain
from p2p_aios.node.config import load_config
from p2p_aios.node.identity import load_genesis, load_identity
from p2p_aios.node.run import serve_node
from p2p_aios.storage.blobs import BlobStore
from p2p_aios.store.chain import ChainStore
from p2p_aios.store.writer import SerialWriter
from p2p_aios.types.genesis import chain_id
from p2p_aios.types.receipt import Receipt
from p2p_aios.types.vote import Ballot, Vote, VoteKind, ballot_digest
from p2p_aios.units import AIOS

NAMES = (
    *("keeper", "sleeper", "cheat", "leaver", "newcomer"),
    *("alice", "bob", "carol", "evaluator"),
    *(f"trainer {number}" for number in range(5)),
    *(f"provider {number}" for number in range(4)),
    *(f"examiner {number}" for number in range(3)),
    *(f"member {number}" for number in range(8)),
    *(f"clinic {number}" for number in range(3)),
    *(f"fitter {number}" for number in range(4)),
    *("confidant", "stranger"),
)
"""The first five are validators. Only `keeper` stays to the end: the frozen node is its node."""
AMPLE_FEE = AIOS // 4
BLOCKS_MAX = 2000
"""No step of a script waits for longer."""


def key(name: str) -> KeyPair:
    """A key that anyone can make again from its name."""
    return KeyPair.from_secret(sha256(f"frozen {name}".encode()))


KEYS = {name: key(name) for name in NAMES}
BY_ADDRESS = {pair.address: pair for pair in KEYS.values()}


@cache
def beacon_of(validator: KeyPair, network: str, length: int, generation: int = 0):
    return beacon_chain(beacon_seed(validator.secret, network, generation), length)


class Stage:
    """What both kinds of stage can do. They differ in `include` and `block`."""

    def __init__(self, chain, blobs: BlobStore) -> None:
        self.chain, self.blobs = chain, blobs
        self.events: list = []
        """Of all blocks since the stage was opened."""

    @property
    def reader(self):
        """The final state."""
        return SimpleNamespace(get=self.chain.store.read_state)

    @property
    def state(self) -> State:
        return State(self.reader)

    @property
    def epoch(self) -> int:
        """Of the next block."""
        return epoch_of(self.chain.tip.height + 1, self.chain.params)

    def committee(self, epoch: int | None = None) -> list[KeyPair]:
        members = read_committee(self.reader, self.epoch if epoch is None else epoch).members
        return [BY_ADDRESS[member.address] for member in members]

    def seen(self, kind: type) -> list:
        return [event for event in self.events if isinstance(event, kind)]

    async def do(self, *signed: tuple, fee: int | None = None, code: str = "ok") -> list[Receipt]:
        """Let (key, action) pairs become final with this code. fee: by default enough."""
        receipts = await self.include(signed, fee)
        assert [receipt.code for receipt in receipts] == [code] * len(signed), (receipts, signed)
        return receipts

    async def submit(self, sender: KeyPair, action) -> bytes:
        """As `do` for one action. Returns the id of its transaction."""
        (receipt,) = await self.do((sender, action))
        return receipt.transaction

    async def until(self, is_reached: Callable[[], object]) -> None:
        for _ in range(BLOCKS_MAX):
            if is_reached():
                return
            await self.block()
        raise AssertionError(f"not reached in {BLOCKS_MAX} blocks")

    async def wait(self, blocks: int) -> None:
        height = self.chain.tip.height + blocks
        await self.until(lambda: self.chain.tip.height >= height)

    def ask(self, query, *parameters):
        return query.answer(self.reader, self.chain.params, query.parameters(*parameters))

    def note(self, candidates) -> None:
        for candidate in candidates:
            execution = candidate.execution
            self.events += execution.events
            self.events += [event for receipt in execution.receipts for event in receipt.events]


class ScriptedStage(Stage):
    """Builds, signs and stores blocks as the committee would, but at once."""

    silent: frozenset = frozenset()
    """Addresses of validators that propose no blocks."""

    async def block(self) -> None:
        await self.include((), None)

    async def include(self, signed: Sequence[tuple], fee: int | None) -> Sequence[Receipt]:
        """One block."""
        return await self._finalize(self._sign([(*pair, fee) for pair in signed]))

    async def _finalize(self, transactions: Sequence) -> Sequence[Receipt]:
        chain = self.chain
        ancestry = chain.ancestry(chain.tip.hash)
        candidate, rejected = await chain.build(ancestry, self._next_slot(), transactions)
        assert not rejected, [(sent.body.action, error) for sent, error in rejected]
        await chain.finalize([candidate.hash], self._certify(candidate))
        self.note([candidate])
        return candidate.execution.receipts

    def _sign(self, orders: Sequence[tuple]) -> list:
        """orders: a key, an action and a fee for each transaction of one block."""
        chain, sent, transactions = self.chain, Counter(), []
        last = expiry(chain.params, chain.tip.height)
        for sender, action, fee in orders:
            nonce = read_account(self.reader, sender.address).nonce + sent[sender]
            sent[sender] += 1
            where = (sender, chain.chain_id, chain.params, action)
            transactions.append(sign_action(*where, nonce=nonce, expires=last, fee=fee))
        return transactions

    def _next_slot(self) -> Slot:
        chain, params = self.chain, self.chain.params
        awake = [member for member in self.committee() if member.address not in self.silent]
        leader = awake[chain.tip.height % len(awake)]
        position = read_beacon_position(self.reader, leader.address, self.epoch)
        beacons = (
            beacon_of(leader, chain.genesis.network, params.beacon_chain_length, generation)
            for generation in range(8)
        )
        beacon = next(beacon for beacon in beacons if beacon.anchor == position.anchor)
        view = chain.tip.height % params.epoch_blocks + 1
        now = chain.tip.timestamp_ms + params.block_interval_ms
        return Slot(self.epoch, view, now, leader.address, beacon.reveal(position.reveals))

    def vote(self, validator: KeyPair, ballot: Ballot) -> Vote:
        seat = self.committee(ballot.epoch).index(validator)
        return Vote(ballot, seat, validator.sign_digest(ballot_digest(self.chain.chain_id, ballot)))

    def _certify(self, candidate):
        header = candidate.block.header
        ballot = Ballot(VoteKind.FINALIZE, header.epoch, header.view, candidate.hash)
        votes = [self.vote(member, ballot) for member in self.committee(header.epoch)]
        return assemble_certificate(Roster(read_committee(self.reader, header.epoch)), votes)


class LiveStage(Stage):
    """Sends its transactions to a running node, and waits for the blocks of its consensus."""

    def __init__(self, serving) -> None:
        super().__init__(serving.parts.chain, serving.parts.blobs.store)
        self.url, self.address = serving.url, serving.parts.network.addresses[0]
        self._pool = serving.parts.transactions
        self._receipts: dict[bytes, Receipt] = {}
        self._moved = trio.Event()
        serving.parts.finality.listen(self._on_final)

    async def block(self) -> None:
        await self._moved.wait()

    async def include(self, signed: Sequence[tuple], fee: int | None) -> Sequence[Receipt]:
        fee = AMPLE_FEE if fee is None else fee
        ids = [await self._pool.submit_own(sender, action, fee) for sender, action in signed]
        await self.until(lambda: all(id in self._receipts for id in ids))
        return [self._receipts[id] for id in ids]

    def _on_final(self, final, _certificate) -> None:
        self.note(final)
        for candidate in final:
            self._receipts |= {made.transaction: made for made in candidate.execution.receipts}
        self._moved.set()
        self._moved = trio.Event()


@asynccontextmanager
async def open_scripted(
    config: Path, rulebook=RULEBOOK, kind=ScriptedStage
) -> AsyncIterator[ScriptedStage]:
    """Go on with the chain and the blobs of a node that does not run."""
    node = load_config(config).node
    genesis = load_genesis(node.genesis)
    with (
        ChainStore.open(node.data / "chain", chain_id(genesis), sync=False) as store,
        closing(BlobStore(node.data / "blobs")) as blobs,
    ):
        yield kind(await open_chain(genesis, store, SerialWriter(), rulebook), blobs)


@asynccontextmanager
async def open_live(config: Path) -> AsyncIterator[LiveStage]:
    """Run a node as `aios node run` does, with its consensus, its duties and its RPC process."""
    loaded = load_config(config)
    node = (loaded, load_genesis(loaded.node.genesis), load_identity(loaded))
    async with trio.open_nursery() as nursery:
        yield LiveStage(await nursery.start(serve_node, *node))
        nursery.cancel_scope.cancel()
