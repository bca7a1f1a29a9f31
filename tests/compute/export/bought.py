"""Trainings that pass on a chain in one process, whose workers and validator the test plays."""

from dataclasses import replace

from p2p_aios.ledger.compute.trainings.records import TRAINING_AUDITS
from p2p_aios.ledger.state import State
from p2p_aios.types.money import Transfer
from p2p_aios.types.trainings import (
    PartOutcome,
    ReportPart,
    RevealPart,
    SealPart,
    SubmitTraining,
    part_seal,
    training_id,
)
from p2p_aios.units import AIOS
from tests.ledger.compute.trainings import trainer_offer
from tests.ledger.world import key
from tests.rpc.world import ALICE

TRAINERS = key("first trainer"), key("second trainer")


async def register_trainers(solo):
    bond = solo.chain.params.worker_bond_min
    offer = replace(trainer_offer(), home=solo.key.address, bond=bond)
    await solo.act(*((ALICE, Transfer(worker.address, bond + AIOS)) for worker in TRAINERS))
    await solo.act(*((worker, offer) for worker in TRAINERS))


async def pass_training(solo, work, states, data=None):
    id = training_id(ALICE.address, work)
    await solo.act((ALICE, SubmitTraining(work, AIOS // 100, 10, data=data)))
    for part, state in enumerate(states):
        outcome = PartOutcome(state, part == len(states) - 1)
        await solo.finalize()
        for worker in TRAINERS:
            seal = part_seal(solo.chain_id, id, part, worker.address, outcome)
            await solo.act((worker, SealPart(id, part, seal)))
        await solo.act((TRAINERS[0], RevealPart(id, part, outcome)))
        await solo.finalize()
        with solo.chain.state() as reader:
            audit = State(reader).require(TRAINING_AUDITS, id)
        await solo.act((solo.key, ReportPart(id, audit.number, outcome, True)))
    return id
