"""INSPECT: the panel decides which of the revealed updates and test rows it uses.

Each member fetches them and publishes a verdict for each. The verdict with more than 2/3 of
the weight counts. So a contributor that serves its update to some members and not to others cannot
split the panel: either more than 2/3 of the weight has the update, and the others get it from them,
or nobody uses it.
"""

from dataclasses import replace

from p2p_aios.errors import Invalid
from p2p_aios.ledger.draw import draw_seed
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.learning.ending import (
    close_paid,
    enter_phase,
    find_round,
    forfeit_bond,
    put_round,
    return_bonds,
    void_bondless,
    void_round,
)
from p2p_aios.ledger.learning.mask_groups import count_kept, lose_groups
from p2p_aios.ledger.learning.panel import check_member, is_agreed, panel_weights, record_wrong
from p2p_aios.ledger.learning.phases import Cause, change_phase
from p2p_aios.ledger.learning.records import (
    TASKS,
    LearningRound,
    LearningTask,
    RoundPhase,
    round_key,
)
from p2p_aios.ledger.learning.rows import judge_rows
from p2p_aios.ledger.learning.tasks import end_round, set_due
from p2p_aios.ledger.learning.unmasking import open_unmask
from p2p_aios.ledger.registry.records import CHAIN
from p2p_aios.ledger.state import State
from p2p_aios.types.learning import InspectUpdates, Verdict, refusal_code
from p2p_aios.types.learning_events import SealOpened
from p2p_aios.units import Address, Amount, Height


def check_inspection(state: State, sender: Address, action: InspectUpdates) -> LearningRound:
    """Raises Invalid: `unknown_task`, `unknown_round`, `round_not_inspecting`, `not_on_panel`,
    `already_inspected`, `inspection_malformed`."""
    _, learning_round = find_round(state, action.task, action.round)
    if learning_round.panel is None:
        raise Invalid("round_not_inspecting", f"the round is in {learning_round.phase.name}")
    check_member(state, learning_round, sender)
    if learning_round.member(sender).has_inspected:
        raise Invalid("already_inspected", "the sender has already inspected these updates")
    if len(action.verdicts) != len(learning_round.revealed) + len(learning_round.shown_rows):
        raise Invalid(
            "inspection_malformed", "there must be one verdict for each update and each slice"
        )
    return learning_round


def inspect_updates(env: Environment, sender: Address, action: InspectUpdates) -> None:
    """Record the sender's verdicts. If they decide about every update, the next block opens SEAL.

    Raises Invalid as `check_inspection`.
    """
    state = env.state
    learning_round = check_inspection(state, sender, action)
    member = replace(learning_round.member(sender), has_inspected=True)
    if learning_round.phase is not RoundPhase.INSPECT:
        put_round(state, learning_round.with_member(member))
        return
    inspected = learning_round.with_member(replace(member, verdicts=action.verdicts))
    put_round(state, inspected)
    if None not in _decide(panel_weights(state, inspected), inspected):
        # The sender may know the mix of this block. So the next one draws the seed.
        set_due(state, action.task, env.context.height)


def close_inspect(env: Environment, task: LearningTask, learning_round: LearningRound) -> None:
    """End INSPECT: return or take the bonds. Open SEAL, or void the round.

    An update without a decision counts as unavailable.
    """
    weights = panel_weights(env.state, learning_round)
    if not is_agreed(weights, [each.validator for each in learning_round.members]):
        void_round(env, task, learning_round, Cause.NO_QUORUM)
        return
    decided = tuple(
        Verdict.UNAVAILABLE if verdict is None else verdict
        for verdict in _decide(weights, learning_round)
    )
    _judge_members(env, learning_round, decided)
    verdicts = iter(decided)
    seats = tuple(
        seat if seat.update is None else replace(seat, verdict=next(verdicts))
        for seat in learning_round.seats
    )
    rows = tuple(
        seat if seat.rows is None else replace(seat, verdict=next(verdicts))
        for seat in learning_round.rows
    )
    judged = replace(
        learning_round,
        seats=seats,
        rows=rows,
        members=tuple(replace(each, verdicts=()) for each in learning_round.members),
        bonds=Amount(0),
    )
    for seat in judged.revealed:
        if seat.verdict not in (None, Verdict.ACCEPTED):
            forfeit_bond(env, task, seat.worker, refusal_code(seat.verdict))
    accepted = tuple(seat.worker for seat in judged.accepted)
    return_bonds(env, task, accepted)
    if task.spec.masking is not None:
        threshold = task.spec.masking.threshold
        judged = lose_groups(judged, threshold, lambda seat: seat.verdict is Verdict.ACCEPTED)
        if count_kept(judged.accepted) < task.spec.updates_min:
            void_bondless(env, task, judged, Cause.TOO_FEW)  # nobody has seen anything
            return
    task = judge_rows(env, task, rows)
    has_rows = not rows or judged.accepted_rows
    if len(accepted) < task.spec.updates_min or not has_rows:
        cause = Cause.TOO_FEW if has_rows else Cause.NO_ROWS
        end_round(env, close_paid(env, task, judged, accepted, cause), task.model)
        return
    env.state.put(TASKS, task.id, task)
    _open_seal(env, task, judged)


def _open_seal(env: Environment, task: LearningTask, judged: LearningRound) -> None:
    mix = env.state.require(CHAIN).mix
    seed = draw_seed("judging", mix, round_key(task.id, task.round))
    deadline = Height(env.context.height + task.spec.attest_blocks)
    sealing = change_phase(judged, Cause.INSPECTED, seed=seed, deadline=deadline)
    if task.spec.masking is not None:
        open_unmask(env, task, sealing)
        return
    enter_phase(env, sealing)
    accepted = tuple(seat.worker for seat in judged.accepted)
    env.events.append(SealOpened(task.id, task.round, accepted, seed, deadline))


def _judge_members(
    env: Environment, learning_round: LearningRound, decided: tuple[Verdict, ...]
) -> None:
    """Record the members with wrong verdicts.

    If an update was missing anywhere, honest members can differ, also about copies of this update.
    So nobody is judged then.
    """
    if Verdict.UNAVAILABLE in decided:
        return
    for member in learning_round.members:
        if member.verdicts != decided and Verdict.UNAVAILABLE not in member.verdicts:
            record_wrong(env, learning_round, member.validator, "inspection_wrong")


def _decide(
    weights: dict[Address, int], learning_round: LearningRound
) -> tuple[Verdict | None, ...]:
    """For each update and slice, the verdict with more than 2/3 of the weight, if there is one."""
    decided: list[Verdict | None] = []
    for place in range(len(learning_round.revealed) + len(learning_round.shown_rows)):
        groups: dict[Verdict, list[Address]] = {}
        for member in learning_round.members:
            groups.setdefault(member.verdicts[place], []).append(member.validator)
        found = (verdict for verdict, group in groups.items() if is_agreed(weights, group))
        decided.append(next(found, None))
    return tuple(decided)
