"""SEAL: each panel member fixes its result before it can see those of the others."""

from dataclasses import replace

from p2p_aios.errors import Invalid
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.learning.ending import enter_phase, find_round, put_round
from p2p_aios.ledger.learning.panel import check_member, is_agreed, panel_weights
from p2p_aios.ledger.learning.phases import Cause, change_phase
from p2p_aios.ledger.learning.records import LearningRound, LearningTask, RoundPhase
from p2p_aios.ledger.state import State
from p2p_aios.types.learning import SealResult
from p2p_aios.types.learning_events import AttestOpened
from p2p_aios.units import Address, Height


def check_seal(
    state: State, sender: Address, action: SealResult
) -> tuple[LearningTask, LearningRound]:
    """Raises Invalid: `unknown_task`, `unknown_round`, `round_not_sealing`, `not_on_panel`,
    `already_sealed`."""
    task, learning_round = find_round(state, action.task, action.round)
    if not learning_round.is_judgeable:
        raise Invalid("round_not_sealing", f"the round is in {learning_round.phase.name}")
    check_member(state, learning_round, sender)
    member = learning_round.member(sender)
    if member.seal is not None or member.has_attested:
        raise Invalid("already_sealed", "the sender has already sealed or published a result")
    return task, learning_round


def seal_result(env: Environment, sender: Address, action: SealResult) -> None:
    """Record the seal. As soon as more than 2/3 of the weight has sealed, ATTEST opens.

    Raises Invalid as `check_seal`.
    """
    state, height = env.state, env.context.height
    task, learning_round = check_seal(state, sender, action)
    # No result can be public in the block that opens ATTEST.
    is_independent = learning_round.unsealed in (None, height)
    member = learning_round.member(sender)
    sealed = learning_round.with_member(
        replace(member, seal=action.seal, is_independent=is_independent)
    )
    sealers = [each.validator for each in sealed.members if each.seal is not None]
    if sealed.phase is not RoundPhase.SEAL or not is_agreed(panel_weights(state, sealed), sealers):
        put_round(state, sealed)
        return
    deadline = Height(height + task.spec.attest_blocks)
    enter_phase(env, change_phase(sealed, Cause.SEALED, unsealed=height, deadline=deadline))
    env.events.append(AttestOpened(task.id, task.round, deadline))
