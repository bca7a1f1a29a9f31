"""What all in a world share: the clock, the dice, the chain, and what has truly happened on it."""

from collections.abc import Callable
from dataclasses import dataclass
from random import Random

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.ledger.execute import BuiltBlock
from p2p_aios.types.action import Action
from p2p_aios.types.event import Event
from p2p_aios.types.transaction import CheckedTransaction
from p2p_aios.units import Address, Cid, Hash
from tests.sim.buyer import toy
from tests.sim.buyer.chain import BLOCK_S, Chain
from tests.sim.buyer.conditions import Conditions
from tests.sim.buyer.trace import describe


@dataclass
class Delivery:
    """The output that a worker has signed for one of the buyer's jobs."""

    job: Hash
    number: int
    """Of its part."""
    worker: Address
    output: bytes
    results: bytes | None
    """None if the output is garbage."""
    right: bytes
    reaches_buyer: bool = True
    reaches_validators: bool = True

    @property
    def is_right(self) -> bool:
        return self.results == self.right

    def is_wrong_at(self, row: int) -> bool:
        """Garbage is wrong in every row, and the state of a training is a single one."""
        if self.results is None or toy.is_state(self.right):
            return not self.is_right
        return self.results[row] != self.right[row]


class Network:
    def __init__(self, conditions: Conditions, trace: Callable[[str], None] | None) -> None:
        self.conditions, self.faults, self.trace = conditions, conditions.faults, trace
        self.random = Random(conditions.seed)
        self.chain = Chain()
        self.now_s = 0.0
        self.hindered: set[int] = set()
        """The heights at which the buyer was away, or has met a fault of its own or its node."""
        self.deliveries: dict[Cid, Delivery] = {}
        self.states: dict[Cid, bytes] = {}
        """All states of trainings that anybody has calculated."""
        self.waiting: Callable[[], list[CheckedTransaction]] = list
        """Gives the buyer's transactions for the next block."""
        self.listeners: list[Callable[[BuiltBlock, list[Event]], None]] = []
        self._actions: list[tuple[int, KeyPair, Action]] = []

    @property
    def height(self) -> int:
        return self.chain.height

    @property
    def is_calm(self) -> bool:
        return self.chain.height >= self.conditions.calm_height

    def happens(self, chance: float) -> bool:
        """Throw the dice for a fault."""
        return chance > 0 and not self.is_calm and self.random.random() < chance

    def hinders(self, chance: float) -> bool:
        """Throw the dice for a fault that costs the buyer time."""
        if is_hindered := self.happens(chance):
            self.hindered.add(self.height)
        return is_hindered

    def note(self, *things: object) -> None:
        """Add a line to the trace. The things become text only if there is one."""
        if self.trace:
            self.trace(f"{self.height:4} {self.now_s:7.1f} s  {' '.join(map(describe, things))}")

    def send(self, key: KeyPair, action: Action, blocks: int = 1) -> None:
        """Put the action of a worker, the validator or a stranger into a later block."""
        self._actions.append((self.height + blocks, key, action))

    def wait(self, seconds: float) -> None:
        """Let time pass, and make the blocks that fall into it."""
        end_s = self.now_s + seconds
        while (block_s := (self.height + 1) * BLOCK_S) <= end_s:
            self.now_s = block_s
            self._make_block()
        self.now_s = end_s

    def wait_blocks(self, blocks: float) -> None:
        self.wait(blocks * BLOCK_S)

    def _make_block(self) -> None:
        height = self.height + 1
        due = [(key, action) for at, key, action in self._actions if at <= height]
        self._actions = [it for it in self._actions if it[0] > height]
        block = self.chain.add_block(self.waiting(), due)
        events = [*block.execution.events]
        for receipt in block.execution.receipts:
            events += receipt.events
        for event in events if self.trace else ():
            self.note("chain:", event)
        for listener in self.listeners:
            listener(block, events)
