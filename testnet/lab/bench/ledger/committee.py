"""The cost of a block as the committee grows: from 4 seats to `--largest`, doubled each step.

This runs the real consensus core in the simulator. All validators are honest, a message takes
20 ms, and blocks are almost empty. The simulator has a virtual clock, which does not advance while
a validator computes. So `core_ms` is measured with the real clock: the processor time that the core
of one seat needs for a block. It includes signature checks, but not the codec and the sockets.
Every figure is a mean per block and seat, or, with `total` in its name, per block for all seats.
"""

import statistics
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Final

from p2p_aios.codec import schema
from p2p_aios.consensus import committee
from p2p_aios.consensus.events import ConsensusEvent, ConsensusOutput, Received
from p2p_aios.crypto.keys import KeyPair, is_signed
from p2p_aios.errors import Invalid, invariant
from p2p_aios.types.block import Proposal
from p2p_aios.types.message import CommitteeMessage, encode_message
from p2p_aios.types.vote import SEATS_MAX, Certificate, Vote
from p2p_aios.units import Address, Hash, PublicKey, Signature
from testnet.lab.bench import Measured
from testnet.lab.bench.ledger.growth import growth_figures, sizes_up_to
from testnet.lab.simulate.conditions import Conditions
from testnet.lab.simulate.figures import finality_ms
from testnet.lab.simulate.surroundings import Surroundings
from testnet.lab.simulate.validator import SimulatedValidator
from testnet.lab.simulate.world import World

SMALLEST: Final = 4
LARGEST: Final = SEATS_MAX
"""The largest possible committee. Takes one or two minutes."""
DELAY_MS: Final = 20
WARM_UP_MS: Final = 3_000
MEASURED_MS: Final = 10_000
EPOCH_BLOCKS: Final = 1_000
"""More blocks than the benchmark makes, so that the committee never changes."""


@dataclass(slots=True)
class Tally:
    """Counts the work of one seat."""

    messages: int = 0
    """Sent messages, counted once for each recipient."""
    bytes: int = 0
    certificate_bytes: int = 0
    """The part of `bytes` that belongs to certificates."""
    signatures: int = 0
    """Signatures in the received messages."""
    checks: int = 0
    """Signatures that the seat checked. The others belonged to known votes or decided views."""
    core_s: float = 0.0


class CountedSeat(SimulatedValidator):
    """A validator that counts its work."""

    def __init__(self, world: Surroundings, index: int, keys: KeyPair) -> None:
        super().__init__(world, index, keys)
        self.tally = Tally()

    def step(self, event: ConsensusEvent) -> tuple[ConsensusOutput, ...]:
        if isinstance(event, Received):
            self.tally.signatures += _signatures(event.message)
        with _checks_counted(self._count_check):
            begun = time.thread_time()
            outputs = super().step(event)
            self.tally.core_s += time.thread_time() - begun
        return outputs

    def _count_check(self) -> None:
        self.tally.checks += 1

    def transmit(self, recipients: tuple[Address, ...], message: CommitteeMessage) -> None:
        size = len(recipients) * len(encode_message(message))
        self.tally.messages += len(recipients)
        self.tally.bytes += size
        self.tally.certificate_bytes += size * isinstance(message, Certificate)
        super().transmit(recipients, message)


class CountedWorld(World):
    """A world in which all validators are honest and count their work."""

    def make_validator(self, index: int) -> SimulatedValidator:
        return CountedSeat(self, index, self.keys[index])

    def tallies(self) -> list[Tally]:
        return [seat.tally for seat in self.validators if isinstance(seat, CountedSeat)]


def measure(largest: int = LARGEST) -> Measured:
    """Returns (figures, peers): means over ten virtual seconds, for each number of seats.

    Raises Invalid(`committee_too_large`).
    """
    if largest > SEATS_MAX:
        raise Invalid("committee_too_large", f"a committee has at most {SEATS_MAX} seats")
    sizes = sizes_up_to(largest, SMALLEST, 2)
    return growth_figures({seats: _measure(seats) for seats in sizes}), {}


def _measure(seats: int) -> dict[str, float]:
    world = CountedWorld(
        Conditions(
            nodes=seats,
            heal_ms=0,
            duration_ms=WARM_UP_MS + MEASURED_MS,
            delay_ms=(DELAY_MS, DELAY_MS),
            epoch_blocks=EPOCH_BLOCKS,
        )
    )
    witness = world.validators[0]
    world.run_until(WARM_UP_MS)
    height = witness.ledger.height
    for validator in world.validators:
        assert isinstance(validator, CountedSeat)
        validator.tally = Tally()
    world.run_until(WARM_UP_MS + MEASURED_MS)
    blocks = witness.ledger.height - height
    certificate = witness.ledger.blocks[-1].certificate
    invariant(blocks > 0 and certificate is not None, "a healthy committee gets on")
    invariant(world.invariants.nullified_views == 0, "nobody waits in vain")
    return _figures(world.tallies(), seats * blocks) | {
        "certificate_bytes": len(schema.encode(certificate)),
        "finality_p50_ms": statistics.median(finality_ms(witness, above=height)),
    }


def _figures(tallies: list[Tally], turns: int) -> dict[str, float]:
    """Figures per block and seat. A turn is one block, as one seat handles it."""
    seats = len(tallies)
    messages = sum(tally.messages for tally in tallies) / turns
    sent = sum(tally.bytes for tally in tallies) / turns
    checks = sum(tally.checks for tally in tallies) / turns
    return {
        "messages": messages,
        "messages_total": seats * messages,
        "kilobytes": sent / 1000,
        "kilobytes_total": seats * sent / 1000,
        "certificate_kilobytes": sum(tally.certificate_bytes for tally in tallies) / turns / 1000,
        "signatures_checked": checks,
        "signatures_spared": sum(tally.signatures for tally in tallies) / turns - checks,
        "core_ms": 1000 * sum(tally.core_s for tally in tallies) / turns,
    }


def _signatures(message: CommitteeMessage) -> int:
    match message:
        case Vote() | Proposal():
            return 1
        case Certificate(signatures=signatures):
            return len(signatures)
        case _:
            return 0


@contextmanager
def _checks_counted(count: Callable[[], None]) -> Iterator[None]:
    """Call `count` for every signature that the committee's rules check, during this context."""

    def counted(key: PublicKey, digest: Hash, signature: Signature) -> bool:
        count()
        return is_signed(key, digest, signature)

    # The core has no hook for this, so the benchmark replaces a function of the module.
    setattr(committee, is_signed.__name__, counted)
    try:
        yield
    finally:
        setattr(committee, is_signed.__name__, is_signed)
