"""Calculates figures about the speed of a simulated world."""

from itertools import pairwise
from statistics import median, quantiles

from testnet.lab.simulate.application import GENESIS_MS
from testnet.lab.simulate.validator import SimulatedValidator
from testnet.lab.simulate.world import World


def world_figures(world: World) -> dict[str, int | float]:
    """Figures from the view of an honest validator, if possible one without faults."""
    befallen = {i for fault in world.conditions.faults for i in fault.members}
    witness = min(world.honest, key=lambda v: (v.index in befallen, v.index))
    gaps = _gaps(witness)
    finality = finality_ms(witness)
    return {
        "height": witness.ledger.height,
        "block_interval_p50_ms": median(gaps) if gaps else 0,
        "block_interval_max_ms": max(gaps, default=0),
        "finality_p50_ms": median(finality) if finality else 0,
        "finality_p99_ms": quantiles(finality, n=100)[98] if len(finality) > 1 else 0,
        "nullify_votes": world.invariants.nullified_views,
        "evidence": len(world.invariants.evidence),
    }


def finality_ms(validator: SimulatedValidator, above: int = 0) -> list[int]:
    """Time from each block's timestamp until it was final in this validator, above a height."""
    return [
        at + GENESIS_MS - validator.ledger.timestamp_at(height)
        for height, at in sorted(validator.finalized_at.items())
        if height > above
    ]


def _gaps(validator: SimulatedValidator) -> list[int]:
    """Milliseconds from one finalization to the next."""
    times = [at for _, at in sorted(validator.finalized_at.items())]
    return [after - before for before, after in pairwise(times)]
