"""What the panel of an audit says. Those who have repeated the job know its trail."""

from p2p_aios.types.audit import ReportOutput, SealOutput, output_seal
from p2p_aios.types.transaction import CheckedTransaction
from p2p_aios.units import ZERO_HASH, Cid, Hash
from tests.ledger.world import VALIDATORS, World

TRAIL = Hash(b"t" * 32)


def seal(
    world: World, job: Hash, output: Cid | None, seat: int, trail: Hash = TRAIL
) -> CheckedTransaction:
    """The free transaction with which a validator seals an output."""
    validator = VALIDATORS[seat].address
    sealed = output_seal(world.chain_id, job, validator, output, trail, ZERO_HASH)
    return world.free(VALIDATORS[seat], SealOutput(job, sealed))


def report(job: Hash, output: Cid | None, trail: Hash = TRAIL) -> ReportOutput:
    return ReportOutput(job, output, trail, ZERO_HASH)


def audit(world: World, job: Hash, output: Cid | None, *seats: int) -> None:
    """All validators seal an output, then these publish it."""
    world.block(*(seal(world, job, output, seat) for seat in range(len(VALIDATORS))))
    assert set(world.say(report(job, output), *seats)) == {"ok"}
