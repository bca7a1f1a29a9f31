"""Learning tasks: many contributors train one model in rounds (paper §4)."""

from collections.abc import Iterator
from typing import Final

from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger import weights
from p2p_aios.ledger.chapter import Chapter, Rule, Situation, free_if, on_chain, on_state
from p2p_aios.ledger.compute.records import WORKERS
from p2p_aios.ledger.contracts.policies import check_policies
from p2p_aios.ledger.datasets.registration import check_use
from p2p_aios.ledger.environment import epoch_of
from p2p_aios.ledger.learning.attestation import attest_round, check_attestation
from p2p_aios.ledger.learning.blobs import TASK_KEEPER, list_uploaders
from p2p_aios.ledger.learning.deadlines import advance_tasks
from p2p_aios.ledger.learning.debts import DEBTS
from p2p_aios.ledger.learning.inspection import check_inspection, inspect_updates
from p2p_aios.ledger.learning.models import check_parent
from p2p_aios.ledger.learning.pricing import task_escrow
from p2p_aios.ledger.learning.queries import QUERIES
from p2p_aios.ledger.learning.records import (
    ROUNDS,
    ROW_OFFERS,
    TASK_INDEX,
    TASKS,
    LearningParameters,
    RoundPhase,
    TaskIndex,
    round_key,
)
from p2p_aios.ledger.learning.rounds import (
    check_commit,
    check_reveal,
    check_rows,
    commit_update,
    reveal_rows,
    reveal_update,
)
from p2p_aios.ledger.learning.rows import (
    check_examiners,
    check_offer_rows,
    check_withdraw_rows,
    examined_by,
    offer_rows,
    rows_price,
    withdraw_rows,
)
from p2p_aios.ledger.learning.sealing import check_seal, seal_result
from p2p_aios.ledger.learning.submission import submit_task
from p2p_aios.ledger.learning.tasks import check_task
from p2p_aios.ledger.membership.guards import only_members
from p2p_aios.ledger.registry.records import CHAIN, VALIDATORS
from p2p_aios.ledger.state import State
from p2p_aios.params import Params
from p2p_aios.types.learning import (
    AttestRound,
    CancelTask,
    CommitUpdate,
    DeclineSeat,
    InspectUpdates,
    RevealUpdate,
    SealResult,
    SubmitTask,
)
from p2p_aios.types.learning_events import (
    AttestationRefused,
    AttestOpened,
    BondsReturned,
    InspectOpened,
    RevealOpened,
    RoundOpened,
    RoundSettled,
    RoundVoided,
    SealOpened,
    TaskFinished,
    TaskOpened,
    UpdateCommitted,
    UpdateMissed,
    UpdateRefused,
)
from p2p_aios.types.masking import AdvertiseKeys, ShareSeeds, UnmaskSum
from p2p_aios.types.rows import (
    OfferRows,
    RevealRows,
    RowsOffered,
    RowsRefused,
    RowsUsed,
    RowsWithdrawn,
    WithdrawRows,
)
from p2p_aios.units import Address

TASK_WEIGHT: Final = 256 * weights.SEAT
"""A new task can displace one that has so many seats."""
ROUND_BYTES: Final = 512
"""Most bytes that a round adds to state and receipts, without its seats."""
ROW_OFFER_BYTES: Final = 256
"""Most bytes that an offer of test rows adds to the state."""
SEAT_BYTES: Final = 128
"""Bytes that each seat adds. The senders of commits, reveals and attestations pay for those."""
RoundStep = (
    CommitUpdate
    | DeclineSeat
    | RevealUpdate
    | RevealRows
    | InspectUpdates
    | SealResult
    | AttestRound
    | AdvertiseKeys
    | ShareSeeds
    | UnmaskSum
)


def task_version(state: State, action: RoundStep | CancelTask) -> int | None:
    """The version of this chapter under which the action's task began."""
    task = state.get(TASKS, action.task)
    return None if task is None else task.version


def _first_records(state: State) -> None:
    state.put(TASK_INDEX, b"", TaskIndex((), ()))


def _stored_bytes(_: Params, task: SubmitTask) -> int:
    """The budget of a task is returned if it fails, but its rounds still take space in the state.
    So the fee pays for this space."""
    return task.rounds * (ROUND_BYTES + task.seats * SEAT_BYTES)


def _check_task(here: Situation, sender: Address, task: SubmitTask) -> None:
    check_task(here.params, task)
    check_parent(here.state, task)
    check_examiners(here.state, task)
    check_policies(here.state, task.policies)
    if task.data is not None:
        epoch = epoch_of(here.state.require(CHAIN).height + 1, here.params)
        check_use(here.state, sender, epoch, task.data)


def _examiners(state: State, _: Address, task: SubmitTask) -> Iterator[tuple[Address, Invalid]]:
    """Rules cannot list the offers of an account. Those of a removed member stay, but unusable."""
    for id in task.examiners:
        if (offer := state.get(ROW_OFFERS, id)) is not None:
            why = f"the owner of the offer {id.hex()} is no member of this closed network"
            yield offer.owner, Invalid("examiner_not_admitted", f"{why}; name another examiner")


def _spent_on_task(here: Situation, _: Address, task: SubmitTask) -> int:
    return task_escrow(here.params, task) + rows_price(here.state, task)


def _check_rows(here: Situation, sender: Address, action: RevealRows) -> None:
    require_reached(here.state, sender, action, RoundPhase.REVEAL)
    check_rows(here.state, sender, action)


def _check_commit(here: Situation, sender: Address, action: CommitUpdate) -> None:
    require_reached(here.state, sender, action, RoundPhase.COMMIT)
    check_commit(here.state, sender, action)


def _check_reveal(here: Situation, sender: Address, action: RevealUpdate) -> None:
    require_reached(here.state, sender, action, RoundPhase.REVEAL)
    check_reveal(here.state, here.chain_id, sender, action)


def _check_inspection(here: Situation, sender: Address, action: InspectUpdates) -> None:
    require_reached(here.state, sender, action, RoundPhase.INSPECT)
    check_inspection(here.state, sender, action)


def _check_seal(here: Situation, sender: Address, action: SealResult) -> None:
    require_reached(here.state, sender, action, RoundPhase.SEAL)
    check_seal(here.state, sender, action)


def _check_attestation(here: Situation, sender: Address, action: AttestRound) -> None:
    require_reached(here.state, sender, action, RoundPhase.ATTEST)
    check_attestation(here.state, here.chain_id, sender, action)


def require_reached(state: State, sender: Address, action: RoundStep, phase: RoundPhase) -> None:
    """Check that the round has reached `phase`, and that the sender may take part in it.

    Raises Unavailable: `unknown_task`, `round_not_yet`; Invalid: `unknown_round`, `not_seated`,
    `not_examining`, `not_on_panel`.
    """
    task = state.get(TASKS, action.task)
    if task is None:
        raise Unavailable("unknown_task", "the task does not exist at this height", Trait.EARLY)
    if action.round >= task.spec.rounds:
        raise Invalid("unknown_round", f"the task has only {task.spec.rounds} rounds")
    # Reading a round takes half a millisecond. So refuse others first.
    if phase >= RoundPhase.INSPECT and state.get(VALIDATORS, sender) is None:
        raise Invalid("not_on_panel", "the sender is not a validator")
    if isinstance(action, RevealRows):
        if sender not in examined_by(task):
            raise Invalid("not_examining", "the sender is no examiner of this task")
    elif phase < RoundPhase.INSPECT and state.get(WORKERS, sender) is None:
        raise Invalid("not_seated", "the sender is not a worker")
    learning_round = state.get(ROUNDS, round_key(action.task, action.round))
    if learning_round is None or learning_round.phase < phase:
        raise Unavailable(
            "round_not_yet", f"round {action.round} has not reached {phase.name} yet", Trait.EARLY
        )


LEARNING: Final = Chapter(
    "learning",
    version=1,
    rules=(
        Rule(
            SubmitTask,
            submit_task,
            senders=("researcher",),
            check=_check_task,
            spends=_spent_on_task,
            stores=_stored_bytes,
            weight=weights.always(TASK_WEIGHT),
            members=_examiners,
            is_lasting=True,  # A model is traced to the signature under its task.
        ),
        Rule(
            CommitUpdate,
            commit_update,
            senders=("site",),
            began=task_version,
            check=_check_commit,
            spends=lambda here, _, commit: here.state.require(TASKS, commit.task).spec.bond,
            priority=32,
            weight=weights.always(weights.LARGE_RECORD),
        ),
        Rule(
            OfferRows,
            offer_rows,
            senders=("site",),
            members=only_members("offer test rows"),
            check=lambda here, _, offer: check_offer_rows(here.params, offer),
            spends=lambda _, __, offer: offer.bond,
            stores=lambda _, __: ROW_OFFER_BYTES,
        ),
        Rule(WithdrawRows, withdraw_rows, senders=("site",), check=on_state(check_withdraw_rows)),
        Rule(
            RevealRows,
            reveal_rows,
            senders=("site",),
            began=task_version,
            check=_check_rows,
            priority=256,
            weight=weights.always(weights.LARGE_RECORD),
        ),
        Rule(
            RevealUpdate,
            reveal_update,
            senders=("site",),
            began=task_version,
            check=_check_reveal,
            priority=256,
            weight=weights.always(weights.LARGE_RECORD),
        ),
        # The chain needs the work of the panel, so it is free. A member can do each step once.
        Rule(
            InspectUpdates,
            inspect_updates,
            senders=("seat",),
            began=task_version,
            check=_check_inspection,
            is_free=free_if(on_state(check_inspection)),
            weight=lambda action: weights.LARGE_RECORD + weights.SEAT * len(action.verdicts),
        ),
        Rule(
            SealResult,
            seal_result,
            senders=("seat",),
            began=task_version,
            check=_check_seal,
            is_free=free_if(on_state(check_seal)),
            weight=weights.always(weights.LARGE_RECORD),
        ),
        Rule(
            AttestRound,
            attest_round,
            senders=("seat",),
            began=task_version,
            check=_check_attestation,
            is_free=free_if(on_chain(check_attestation)),
            weight=lambda action: weights.LARGE_RECORD + weights.SEAT * len(action.result.impacts),
        ),
    ),
    events=(
        RowsOffered,
        RowsWithdrawn,
        RowsUsed,
        RowsRefused,
        TaskOpened,
        RoundOpened,
        UpdateCommitted,
        RevealOpened,
        InspectOpened,
        SealOpened,
        AttestOpened,
        UpdateRefused,
        UpdateMissed,
        BondsReturned,
        AttestationRefused,
        RoundSettled,
        RoundVoided,
        TaskFinished,
    ),
    tables=(TASKS, TASK_INDEX, ROUNDS, ROW_OFFERS, DEBTS),
    first_records=_first_records,
    begin_block=advance_tasks,
    parameters=LearningParameters,
    adjusts_genesis=True,
    queries=QUERIES,
    keepers=(TASK_KEEPER,),
    uploaders=list_uploaders,
)
