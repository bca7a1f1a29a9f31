"""Standing work: small jobs that the chain itself gives to its workers.

Each worker gets one in every epoch. So contributors earn rewards and influence from the beginning
of a chain, also if nobody orders anything. This steady influence makes bought influence worth less
and less: see `scores.formula`.

The input follows from the random value of the block and from the worker's address. So nobody can
know it earlier, and nobody can copy the output of another worker. And as nobody orders this work,
nobody can give it to oneself. Validators repeat some of these jobs like others: a wrong output
costs the bond. A missing one costs reputation.

The reward is in proportion to the bond, because all workers do the same work. So it does not matter
among how many identities somebody divides the bond. It only counts if it was locked for a whole
epoch: otherwise the same coins could earn for one identity after the other.

All workers get the work, instead of some that are drawn in proportion to their bond. Each of them
earns the same on average, but without luck. The speed of a worker does not count: to measure it,
the work would have to keep all workers busy, and validators would have to repeat it. Workers state
their speed when they register, but this cannot count: who exaggerates would get more work, and lose
nothing if it comes too late. But a worker that misses this work is drawn less often for ordered
jobs and for rounds.
"""

from typing import Final

from p2p_aios.codec import schema
from p2p_aios.ledger.compute.assignment import hand_over
from p2p_aios.ledger.compute.records import (
    JOB_INDEX,
    STANDING_TURN,
    WORKER_INDEX,
    WORKERS_MAX,
    ComputeJob,
    JobStatus,
    Place,
)
from p2p_aios.ledger.draw import draw_seed
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.registry.records import CHAIN
from p2p_aios.ledger.rotation import take_turns
from p2p_aios.types.compute import JobKind, StandingArguments, SubmitJob
from p2p_aios.units import Amount

WINDOW_BLOCKS_MAX: Final = 120
"""Longest time for a standing job: a minute. In short epochs, it is half of an epoch."""


def give_standing_work(env: Environment) -> None:
    """At the start of a block, give standing jobs to the workers whose turn it is."""
    state, epoch_blocks = env.state, env.context.params.epoch_blocks
    places = {place.address: place for place in state.require(WORKER_INDEX).places}
    block = (env.context.height - 1) % epoch_blocks
    for address in take_turns(env, STANDING_TURN, tuple(places), block, epoch_blocks):
        place = places[address]
        if place.standing is None or place.standing + epoch_blocks > env.context.height:
            continue
        if len(state.require(JOB_INDEX).standing) < WORKERS_MAX:
            hand_over(env, _make_job(env, place), place.address)


def _make_job(env: Environment, place: Place) -> ComputeJob:
    height, params = env.context.height, env.context.params
    seed = draw_seed("standing", env.state.require(CHAIN).mix, place.address)
    window = min(WINDOW_BLOCKS_MAX, max(1, params.epoch_blocks // 2))
    arguments = schema.encode(StandingArguments(seed, place.bond))
    return ComputeJob(
        id=seed,
        submitter=place.address,
        submitted=height,
        order=SubmitJob(JobKind.STANDING, (), arguments, Amount(0), window),
        status=JobStatus.QUEUED,
        nonce=0,
        worker=None,
        deadline=height,
        escrow=Amount(0),
        receipt=None,
        code=None,
    )
