"""A simulated world: virtual time, the network between validators, and faults."""

import heapq
import random
from collections.abc import Callable
from functools import partial
from itertools import count
from typing import Final

from p2p_aios.types.message import CommitteeMessage, decode_message, encode_message
from p2p_aios.units import Address
from testnet.lab.simulate.application import GENESIS_MS, Ledger, simulated_keys, simulated_params
from testnet.lab.simulate.conditions import Conditions, Fault
from testnet.lab.simulate.couriers import Hoarder, Latecomer, Replayer, Silent, Splitter, Withholder
from testnet.lab.simulate.invariants import BLOCKS_AFTER_HEALING, Invariants
from testnet.lab.simulate.liars import (
    DoubleDealer,
    Equivocator,
    Finalizer,
    Garbler,
    Nuller,
    Timewarper,
)
from testnet.lab.simulate.validator import SimulatedValidator

START_MS = 1000
"""Virtual time at which validators start: a second after the timestamp of the genesis."""

PATIENCE_MS = 100_000
"""Time limit for new final blocks after `heal_ms`. It is enough for a few views with the largest
Δ."""
KINDS: Final[dict[str, type[SimulatedValidator]]] = {
    "equivocator": Equivocator,
    "nuller": Nuller,
    "silent": Silent,
    "withholder": Withholder,
    "finalizer": Finalizer,
    "garbler": Garbler,
    "timewarper": Timewarper,
    "doubledealer": DoubleDealer,
    "replayer": Replayer,
    "splitter": Splitter,
    "hoarder": Hoarder,
    "latecomer": Latecomer,
}
"""The classes of dishonest validators, by the names of `conditions.VILLAINS`."""


class World:
    """The validators, and a queue of future events in the order of their time."""

    def __init__(self, conditions: Conditions) -> None:
        self.conditions = conditions
        self.now_ms = 0
        self.dice = random.Random(f"world/{conditions.seed}")
        self.params = simulated_params(conditions.epoch_blocks)
        self.keys = [simulated_keys(i) for i in range(conditions.nodes)]
        self.invariants = Invariants(
            self.params,
            [k.address for k in self.keys],
            [k.address for i, k in enumerate(self.keys) if i not in conditions.villains],
        )
        self._heap: list[tuple[int, int, Callable[[], None]]] = []
        self._order = count()
        self._cuts: list[frozenset[Address]] = []
        self.validators = [self.make_validator(i) for i in range(conditions.nodes)]
        self._by_address = {v.keys.address: v for v in self.validators}
        for validator in self.validators:
            self.later(START_MS, validator.start)
        for fault in conditions.faults:
            self._plan(fault)

    def make_validator(self, index: int) -> SimulatedValidator:
        """Create a validator according to the conditions. It is not started yet."""
        villainy = self.conditions.villains.get(index)
        kind = SimulatedValidator if villainy is None else KINDS[villainy]
        return kind(self, index, self.keys[index])

    @property
    def honest(self) -> list[SimulatedValidator]:
        return [v for v in self.validators if v.index not in self.conditions.villains]

    def has_progressed(self, height: int) -> bool:
        """Whether all honest validators have finalized enough blocks after `height`."""
        return all(v.ledger.height >= height + BLOCKS_AFTER_HEALING for v in self.honest)

    def wall_ms(self) -> int:
        return GENESIS_MS + self.now_ms

    def later(self, delay_ms: int, action: Callable[[], None]) -> None:
        heapq.heappush(self._heap, (self.now_ms + delay_ms, next(self._order), action))

    def run_until(self, until_ms: int) -> None:
        while self._heap and self._heap[0][0] <= until_ms:
            self.now_ms, _, action = heapq.heappop(self._heap)
            action()
        self.now_ms = until_ms

    def draw(self, bounds: tuple[int, int]) -> int:
        return self.dice.randint(*bounds)

    @property
    def is_healed(self) -> bool:
        return self.now_ms >= self.conditions.heal_ms

    # The network

    def send(
        self, sender: Address, recipients: tuple[Address, ...], message: CommitteeMessage
    ) -> None:
        """Encode a message, and send it to each recipient with its own delay."""
        decoded = decode_message(encode_message(message))
        for recipient in recipients:
            if not self.is_cut(sender, recipient) and not self._is_lost():
                self._carry(sender, recipient, decoded)
                if self.dice.random() < self.conditions.duplicate_share:
                    self._carry(sender, recipient, decoded)

    def _carry(self, sender: Address, recipient: Address, message: CommitteeMessage) -> None:
        delay = self.draw(self.conditions.delay_ms)
        if self.dice.random() < self.conditions.spike_share and not self.is_healed:
            delay *= self.dice.randint(2, 10)
        target = self._by_address[recipient]
        life = target.life

        def arrive() -> None:
            # A crash closes all connections, so messages from before it are lost.
            if target.life == life:
                target.receive(sender, message)

        self.later(delay, arrive)

    def _is_lost(self) -> bool:
        return not self.is_healed and self.dice.random() < self.conditions.loss_share

    def is_cut(self, one: Address, other: Address) -> bool:
        return any((one in side) != (other in side) for side in self._cuts)

    def tell_peers(self, of: Address, is_up: bool) -> None:
        """Report to all others, after a delay, that a validator has connected or disconnected."""
        for peer in self.validators:
            if peer.keys.address != of:
                self.later(self.conditions.detect_ms, partial(self._notice, peer, of, is_up))

    def _notice(self, peer: SimulatedValidator, of: Address, is_up: bool) -> None:
        # The validator may have disconnected again in the meantime.
        peer.notice(of, is_up and self._by_address[of].is_up)

    def answering(self, asker: Address, peer: Address) -> Ledger | None:
        within_reach = [
            v for v in self.honest if v.is_up and not self.is_cut(v.keys.address, asker)
        ]
        if not within_reach:
            return None
        return max(within_reach, key=lambda v: (v.ledger.height, v.keys.address == peer)).ledger

    # Faults

    def _plan(self, fault: Fault) -> None:
        members = [self.validators[i] for i in fault.members]
        if fault.kind == "partition":
            side = frozenset(v.keys.address for v in members)
            self.later(fault.at_ms, lambda: self._cuts.append(side))
            self.later(fault.until_ms, lambda: self._cuts.remove(side))
            return
        if fault.kind == "clock":
            for validator in members:
                self.later(fault.at_ms, partial(validator.set_clock, fault.shift_ms))
                self.later(fault.until_ms, partial(validator.set_clock, -fault.shift_ms))
            return
        for validator in members:
            self.later(fault.at_ms, validator.crash)
            if fault.kind in ("amnesia", "ruin"):
                self.later(fault.at_ms, validator.forget)
            if fault.kind == "ruin":
                self.later(fault.at_ms, validator.begin_anew)
            self.later(fault.until_ms, validator.start)


def run_world(conditions: Conditions) -> World:
    """Simulate a world. Raises AssertionError with the seed if a rule is violated."""
    world = World(conditions)
    try:
        world.run_until(conditions.heal_ms)
        healed = max(v.ledger.height for v in world.honest)
        for validator in world.honest:
            validator.start()
        world.run_until(conditions.duration_ms)
        while not world.has_progressed(healed) and world.now_ms < conditions.heal_ms + PATIENCE_MS:
            world.run_until(world.now_ms + 1000)
        world.invariants.require_progress(world.honest, healed, conditions)
    except BaseException as error:
        error.add_note(f"seed {conditions.seed}, nodes {conditions.nodes}: {conditions}")
        error.add_note(_replay_command(conditions))
        raise
    return world


def _replay_command(conditions: Conditions) -> str:
    """The command that simulates a random world again. It may need the option `--villain`."""
    command = f"python -m testnet.lab.simulate --seed {conditions.seed} --nodes {conditions.nodes}"
    kinds = set(conditions.villains.values())
    return f"{command} --villain {kinds.pop()}" if len(kinds) == 1 else command
