"""What the sites of a study do: join, answer, sign, stop, or leave a note. All of it is prepaid.

A site cannot know that its action will come too late, for example because all sites stop at once.
If no block could include that transaction, its nonce would hold up the site's next ones. So a few
late or repeated actions of each site succeed, and change nothing in the study.
"""

from dataclasses import replace
from typing import Final

from p2p_aios.crypto.keys import address_of, is_signed
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.membership.records import may_submit
from p2p_aios.ledger.state import State
from p2p_aios.ledger.studies import closing, records
from p2p_aios.ledger.studies.ending import end_study
from p2p_aios.ledger.studies.lists import count_of, push, put_count
from p2p_aios.ledger.studies.records import AGREEMENTS, STUDIES, StudyRecord
from p2p_aios.ledger.table import number_key
from p2p_aios.types import studies
from p2p_aios.types.studies import (
    AnswerStep,
    JoinStudy,
    LeaveNote,
    NotePurpose,
    SignResult,
    StepRole,
    StopStudy,
    StudyStatus,
)
from p2p_aios.units import Address, Hash, Height

LATE_ACTIONS_MAX: Final = 3
"""Of one site in one study without `rounds`."""
FIRST_NOTES_MAX: Final = 8
STEP_NOTES_MAX: Final = 2
"""With `rounds`, a site has so many notes and late actions at first, and so many for each step."""
SiteAction = JoinStudy | AnswerStep | SignResult | StopStudy | LeaveNote


def check_turn(state: State, chain_id: Hash, sender: Address, action: SiteAction) -> bool:
    """Returns whether the action still counts.

    Raises Unavailable: `unknown_study`, `step_not_yet`; Invalid: `not_a_site`, `step_over`,
    `steps_used_up`, `result_forged`, `rounds_not_agreed`.
    """
    study = records.require_study(state, action.study)
    if sender not in study.sites:
        raise Invalid("not_a_site", "the study does not name the sender as a site")
    _check_agreed(study, action)
    if isinstance(action, LeaveNote):
        if _has_spare_action(state, study, sender):
            return _is_timely(study.status, action)
        raise Invalid("step_over", "the site has used up its notes until the next step", Trait.PAST)
    if not study.status.is_open or _is_late(state, study, study.sites.index(sender), action):
        if _has_spare_action(state, study, sender):
            return False
        why = "the site has done this or is absent, or the study has ended"
        raise Invalid("step_over", why, Trait.PAST)
    if isinstance(action, JoinStudy | StopStudy):
        return True
    if study.status is StudyStatus.JOINING or action.step > study.step:
        raise Unavailable("step_not_yet", f"step {action.step} has not begun", Trait.EARLY)
    if isinstance(action, SignResult):
        digest = studies.result_digest(chain_id, study.id, study.transcript, action.commitment)
        is_own = address_of(action.signer) == sender
        if not is_own or not is_signed(action.signer, digest, action.signature):
            raise Invalid("result_forged", "the sender has not signed this result of these steps")
    elif study.step == study.steps_max:
        raise Invalid("steps_used_up", f"the study has paid for only {study.steps_max} steps")
    return True


def _check_agreed(study: StudyRecord, action: SiteAction) -> None:
    if isinstance(action, AnswerStep):
        if action.role in closing.NEEDING_QUORUM and not study.quorum:
            raise Invalid("rounds_not_agreed", "only a study with a quorum has steps of this role")
        needs_rounds = action.role is not StepRole.PLAIN or bool(action.progress)
    else:
        needs_rounds = isinstance(action, LeaveNote)
    if needs_rounds and study.rounds is None:
        raise Invalid("rounds_not_agreed", "only a study with rounds has roles, progress and notes")


def _has_spare_action(state: State, study: StudyRecord, site: Address) -> bool:
    most = FIRST_NOTES_MAX + STEP_NOTES_MAX * study.step if study.rounds else LATE_ACTIONS_MAX
    return count_of(state, study.id + site) < most


def _is_timely(status: StudyStatus, note: LeaveNote) -> bool:
    if note.purpose is NotePurpose.LAST_ROUND:
        return not status.is_open and status is not StudyStatus.DONE
    return status in (StudyStatus.RUNNING, StudyStatus.SIGNING)


def _is_late(
    state: State,
    study: StudyRecord,
    place: int,
    action: JoinStudy | AnswerStep | SignResult | StopStudy,
) -> bool:
    if isinstance(action, JoinStudy):
        return state.require(AGREEMENTS, study.id).joins[place] is not None
    if isinstance(action, StopStudy):
        return study.signatures[place] is not None
    if action.step != study.step:
        return action.step < study.step
    has_answered = study.messages[place] is not None
    return has_answered or (place in study.absent and not _is_open_to_all(study, action))


def _is_open_to_all(study: StudyRecord, action: AnswerStep | SignResult) -> bool:
    """Whether this action says so of the open step, and so do the answers before it."""
    if isinstance(action, SignResult) or action.role not in closing.OPEN_TO_ALL:
        return False
    return study.commitment is None or study.role in closing.OPEN_TO_ALL


def take_turn(env: Environment, sender: Address, action: SiteAction) -> None:
    state = env.state
    counts = check_turn(state, env.context.chain_id, sender, action)
    if not counts or isinstance(action, LeaveNote):
        put_count(state, action.study + sender, count_of(state, action.study + sender) + 1)
    if not counts:
        return
    study = state.require(STUDIES, action.study)
    env.events.append(studies.SiteResponded(study.id, sender))
    if isinstance(action, StopStudy):
        end_study(env, replace(study, stopped_by=sender, stop=action), StudyStatus.STOPPED)
    elif study.status.is_open and not may_submit(state, study.submitter):
        end_study(env, replace(study, stopped_by=study.submitter), StudyStatus.CANCELLED)
    elif isinstance(action, JoinStudy):
        _join(env, study, study.sites.index(sender), action)
    elif isinstance(action, LeaveNote):
        _note(env, study, study.sites.index(sender), action)
    elif _differs(study, action):
        end_study(env, study, StudyStatus.DISAGREED)
    else:
        _answer(env, study, study.sites.index(sender), action)


def _join(env: Environment, study: StudyRecord, place: int, join: JoinStudy) -> None:
    agreement = env.state.require(AGREEMENTS, study.id)
    agreement = replace(agreement, joins=_with(agreement.joins, place, join))
    env.state.put(AGREEMENTS, study.id, agreement)
    if all(agreement.joins):
        study = replace(study, deadline=Height(env.context.height + agreement.spec.blocks))
        push(env.state, number_key(study.deadline), study.id)
        closing.open_step(env, replace(study, transcript=records.first_transcript(agreement)))


def _differs(study: StudyRecord, action: AnswerStep | SignResult) -> bool:
    """From what other sites have sent in this step."""
    is_result = isinstance(action, SignResult)
    return study.commitment is not None and (
        action.commitment != study.commitment
        or is_result != (study.status is StudyStatus.SIGNING)
        or (is_result and action.message not in study.messages)
        or (isinstance(action, SignResult) and action.statement != study.statement)
        or (isinstance(action, AnswerStep) and action.role is not study.role)
    )


def _answer(
    env: Environment, study: StudyRecord, place: int, action: AnswerStep | SignResult
) -> None:
    messages = _with(study.messages, place, action.message)
    study = replace(study, commitment=action.commitment, messages=messages)
    if isinstance(action, SignResult):
        signature = records.SiteSignature(action.signer, action.signature)
        signatures = _with(study.signatures, place, signature)
        study = replace(
            study, status=StudyStatus.SIGNING, signatures=signatures, statement=action.statement
        )
    else:
        study = replace(study, role=action.role, progress=action.progress or study.progress)
    closing.advance_study(env, study)


def _note(env: Environment, study: StudyRecord, place: int, note: LeaveNote) -> None:
    study = replace(study, notes=_with(study.notes or (None,) * len(study.sites), place, note))
    if study.status.is_open:
        env.events.append(studies.StudyStepOpened(study.id, study.sites, study.step))
        closing.advance_study(env, study)  # The step may have waited only for the note before.
    else:
        env.state.put(STUDIES, study.id, study)


def _with[T](values: tuple[T, ...], place: int, value: T) -> tuple[T, ...]:
    return (*values[:place], value, *values[place + 1 :])
