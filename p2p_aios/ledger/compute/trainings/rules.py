"""What trainings add to the chapter `compute`."""

from typing import Any, Final

from p2p_aios.ledger import weights
from p2p_aios.ledger.chapter import Rule, Situation, free_if, on_chain, on_state
from p2p_aios.ledger.compute.trainings import lineage, records, seals
from p2p_aios.ledger.compute.trainings.orders import (
    check_training,
    submit_training,
    training_escrow,
)
from p2p_aios.ledger.compute.trainings.seats import TrainingSeating, in_turns
from p2p_aios.ledger.compute.trainings.verdicts import advance_audit, check_part_report, report_part
from p2p_aios.ledger.compute.trainings.waiting import Patience
from p2p_aios.ledger.environment import Environment, epoch_of
from p2p_aios.ledger.learning.models import published_bytes
from p2p_aios.ledger.registry.records import CHAIN
from p2p_aios.params import Params
from p2p_aios.types import trainings
from p2p_aios.types.model_records import PublishTraining
from p2p_aios.units import Address

SEATS_HOLD_BYTES: Final = 20
"""Bytes in the fee for each block of the window, in which both workers may calculate in vain."""
DATASET_LINK_BYTES: Final = 128
PASSED_PART_BYTES: Final = 128


def advance_trainings(env: Environment) -> None:
    """Move all trainings on at the start of a block, after other jobs, which cannot wait long."""
    if not (ids := records.open_trainings(env.state)):
        return
    patience = Patience(env.state)
    seating = TrainingSeating(env, patience)
    queue = [env.state.require(records.TRAININGS, id) for id in ids]
    for training in in_turns(queue) if records.follows_version_5(env.state) else queue:
        if training.status is records.TrainingStatus.CALCULATING:
            seating.advance(training)
        else:
            advance_audit(env, training, patience)


def _check_order(here: Situation, sender: Address, order: trainings.SubmitTraining) -> None:
    check_training(here.state, here.params, sender, order)
    epoch = epoch_of(here.state.require(CHAIN).height + 1, here.params)
    lineage.check_datasets(here.state, sender, epoch, order)


def _stored_bytes(params: Params, order: trainings.SubmitTraining) -> int:
    window = min(order.window_blocks, params.window_blocks_max)
    links = len(order.datasets) * DATASET_LINK_BYTES
    return links + window * SEATS_HOLD_BYTES + order.work.parts * PASSED_PART_BYTES


TRAINING_RULES: Final[tuple[Rule[Any], ...]] = (
    Rule(
        trainings.SubmitTraining,
        submit_training,
        check=_check_order,
        spends=lambda here, sender, order: training_escrow(here.state, sender, order),
        stores=_stored_bytes,
        weight=weights.always(3 * weights.INDEX),
        senders=("researcher",),
    ),
    Rule(
        trainings.SealPart,
        seals.seal_part,
        check=on_state(seals.check_part_seal),
        priority=16,
        weight=weights.always(weights.RECORD),
        senders=("site",),
    ),
    Rule(
        trainings.RevealPart,
        seals.reveal_part,
        check=on_chain(seals.check_reveal),
        priority=16,
        weight=weights.always(weights.RECORD),
        senders=("site",),
    ),
    Rule(
        trainings.ReportPart,
        report_part,
        check=on_state(check_part_report),
        is_free=free_if(on_state(check_part_report)),
        weight=weights.always(weights.LARGE_RECORD),
        senders=("seat",),
    ),
    Rule(
        PublishTraining,
        lineage.publish_training,
        check=on_state(lineage.check_publishing),
        stores=lambda _, action: published_bytes(action.model),
        weight=weights.always(weights.RECORD + weights.LARGE_RECORD),
        senders=("researcher",),
    ),
)
TRAINING_EVENTS: Final = (
    trainings.TrainingSubmitted,
    trainings.PartAssigned,
    trainings.PartSealed,
    trainings.PartAuditOpened,
    trainings.PartPassed,
    trainings.TrainingEnded,
)
TRAINING_TABLES: Final = (
    records.TRAININGS,
    records.TRAINING_INDEX,
    records.TRAINING_AUDITS,
    records.PASSED_PARTS,
    lineage.DATASET_TRAININGS,
    lineage.PUBLISHED_TRAININGS,
)
