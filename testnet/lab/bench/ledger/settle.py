"""Measure how long it takes to pay the rewards of an epoch to 100,000 contributors.

Each block pays some of them (`ledger.scores.settlement`). A block contains everything that a node
calculates: the rewards, the new balances and influences, the new roots of both tries, the events,
and the check of the supply. The tries are in memory, and storing them is not measured.
`longest_block_ms` is the longest of all blocks. Times are processor times. The figures with
`voting` are for the first payment after a proposal, which keeps everybody's old voting power.
"""

import time
from dataclasses import replace
from typing import Final

from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import invariant
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.environment import BlockContext, Environment
from p2p_aios.ledger.genesis import genesis_state
from p2p_aios.ledger.governance.power import follow_influence
from p2p_aios.ledger.governance.records import DAO, Dao
from p2p_aios.ledger.money.records import ACCOUNTS, Account
from p2p_aios.ledger.registry.records import epoch_key
from p2p_aios.ledger.scores.records import EPOCH_POOLS, PROGRESS, EpochPool
from p2p_aios.ledger.scores.settlement import pay_rewards
from p2p_aios.ledger.shares.records import CONTRIBUTIONS, Contribution, KindScore
from p2p_aios.ledger.shares.view import Shares
from p2p_aios.ledger.state import State
from p2p_aios.node.genesis import make_genesis, make_validator_keys
from p2p_aios.params import MAINNET
from p2p_aios.system.process import spare_collector
from p2p_aios.trie.roots import NO_ROOTS, Roots, StateChange, update_state
from p2p_aios.types.contribution import Kind, KindPool
from p2p_aios.types.receipt import encode_outcome
from p2p_aios.units import AIOS, UINT64_MAX, ZERO_HASH, Address, Amount, Epoch, Height, Millis, Sum
from testnet.lab.bench import Measured

CONTRIBUTORS: Final = 100_000
PASH: Final = Sum(AIOS)


def measure(contributors: int = CONTRIBUTORS) -> Measured:
    """Returns (figures, peers). Nothing comparable is available as a package."""
    block_s, voting_s = _pay(contributors, is_voting=False), _pay(contributors, is_voting=True)
    figures = {
        "contributors": float(contributors),
        "blocks": float(len(block_s)),
        "settle_100k_s": sum(block_s) * CONTRIBUTORS / contributors,
        "longest_block_ms": 1000 * max(block_s),
        "voting_100k_s": sum(voting_s) * CONTRIBUTORS / contributors,
        "voting_longest_block_ms": 1000 * max(voting_s),
    }
    return figures, {}


def _pay(contributors: int, *, is_voting: bool) -> list[float]:
    """The time of each block."""
    ledger = _make_ledger(contributors)
    dao = Dao(proposals=1, voting_until=UINT64_MAX if is_voting else 0)
    ledger.write({DAO.prefix: DAO.encode(dao)})
    spare_collector()  # as in a node
    block_s: list[float] = []
    while State(ledger.records).require(PROGRESS).target is not None:
        begun_s = time.process_time()
        env = Environment(_context(len(block_s)), State(ledger.records), shares=ledger.shares)
        pay_rewards(env)
        follow_influence(env)
        env.state.held_changes()
        writes = env.state.writes()
        change = ledger.change(writes)
        encode_outcome((), env.events).root()
        block_s.append(time.process_time() - begun_s)
        ledger.store(writes, change)
    paid = State(ledger.records).require(EPOCH_POOLS, epoch_key(0)).left
    invariant(paid == 0, "everybody is paid")
    return block_s


def _make_ledger(contributors: int) -> "MemoryLedger":
    """Epoch 0 has just ended, and nobody is paid yet. Everybody has an account."""
    genesis = make_genesis("bench", MAINNET, (make_validator_keys(),), {})
    state = State(genesis_state(genesis, RULEBOOK))
    scored = Contribution(PASH, Sum(0), work=(KindScore(Kind.BLOCKS, PASH, PASH),))
    for number in range(contributors):
        address = Address(sha256(number.to_bytes(8, "big"))[:20])
        state.put(CONTRIBUTIONS, address, scored)
        state.put(ACCOUNTS, address, Account(Amount(AIOS), 0))
    reward = Amount(contributors * AIOS)
    kinds = tuple(
        KindPool(reward if kind is Kind.BLOCKS else Amount(0), Sum(contributors * PASH))
        for kind in Kind
    )
    state.put(EPOCH_POOLS, epoch_key(0), EpochPool(kinds, reward))
    progress = state.require(PROGRESS)
    state.put(PROGRESS, b"", replace(progress, target=Epoch(0)))
    ledger = MemoryLedger(genesis_state(genesis, RULEBOOK))
    ledger.write(state.writes())
    return ledger


def _context(number: int) -> BlockContext:
    """Of a block after epoch 0."""
    height = Height(MAINNET.epoch_blocks + 1 + number)
    return BlockContext(
        ZERO_HASH, MAINNET, height, Epoch(1), Millis(0), Address(bytes(20)), ZERO_HASH
    )


class MemoryLedger:
    """The state of a chain in memory, with both tries."""

    def __init__(self, first: dict[bytes, bytes]) -> None:
        self.records: dict[bytes, bytes] = {}
        self._nodes: dict[bytes, bytes] = {}
        self._roots: Roots = NO_ROOTS
        self._next_id = 1
        self.write(dict(first))

    @property
    def shares(self) -> Shares:
        return Shares(self._roots.pash, self._nodes.get)

    def write(self, writes: dict[bytes, bytes | None]) -> None:
        self.store(writes, self.change(writes))

    def change(self, writes: dict[bytes, bytes | None]) -> StateChange:
        """What these writes do to the tries."""
        return update_state(self._nodes.get, self._roots, writes, self._next_id)

    def store(self, writes: dict[bytes, bytes | None], change: StateChange) -> None:
        self._roots, self._next_id = change.roots, change.next_id
        self._nodes |= change.nodes
        for stale in change.stale:
            del self._nodes[stale]
        for key, value in writes.items():
            if value is None:
                self.records.pop(key, None)
            else:
                self.records[key] = value
