"""What the sites of a study do: join, answer, sign or stop. The submitter has paid for all of it.

A site cannot know that its action will come too late, for example because all sites stop at once.
If no block could include that transaction, its nonce would hold up the site's next ones. So a few
late or repeated actions of each site succeed, and change nothing in the study.
"""

from dataclasses import replace
from typing import Final, TypeVar

from p2p_aios.crypto.keys import address_of, is_signed
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.membership.records import may_submit
from p2p_aios.ledger.state import State
from p2p_aios.ledger.studies import records
from p2p_aios.ledger.studies.ending import end_study
from p2p_aios.ledger.studies.lists import count_of, push, put_count
from p2p_aios.ledger.studies.records import AGREEMENTS, STUDIES, StudyRecord
from p2p_aios.ledger.table import number_key
from p2p_aios.types import studies
from p2p_aios.types.studies import AnswerStep, JoinStudy, SignResult, StopStudy, StudyStatus
from p2p_aios.units import Address, Hash, Height

LATE_ACTIONS_MAX: Final = 3
"""Of one site in one study."""
SiteAction = JoinStudy | AnswerStep | SignResult | StopStudy
_T = TypeVar("_T")


def check_turn(state: State, chain_id: Hash, sender: Address, action: SiteAction) -> bool:
    """Returns whether the action still counts.

    Raises Unavailable: `unknown_study`, `step_not_yet`; Invalid: `not_a_site`, `step_over`,
    `steps_used_up`, `result_forged`.
    """
    study = records.require_study(state, action.study)
    if sender not in study.sites:
        raise Invalid("not_a_site", "the study does not name the sender as a site")
    if not study.status.is_open or _has_done(state, study, study.sites.index(sender), action):
        if count_of(state, study.id + sender) < LATE_ACTIONS_MAX:
            return False
        raise Invalid("step_over", "the site has done this, or the study has ended", Trait.PAST)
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


def _has_done(state: State, study: StudyRecord, place: int, action: SiteAction) -> bool:
    if isinstance(action, JoinStudy):
        return state.require(AGREEMENTS, study.id).joins[place] is not None
    if isinstance(action, StopStudy):
        return study.signatures[place] is not None
    return action.step < study.step + (study.messages[place] is not None)


def take_turn(env: Environment, sender: Address, action: SiteAction) -> None:
    state = env.state
    if not check_turn(state, env.context.chain_id, sender, action):
        put_count(state, action.study + sender, count_of(state, action.study + sender) + 1)
        return
    study = state.require(STUDIES, action.study)
    env.events.append(studies.SiteResponded(study.id, sender))
    if isinstance(action, StopStudy):
        end_study(env, replace(study, stopped_by=sender, stop=action), StudyStatus.STOPPED)
    elif not may_submit(state, study.submitter):
        end_study(env, replace(study, stopped_by=study.submitter), StudyStatus.CANCELLED)
    elif isinstance(action, JoinStudy):
        _join(env, study, study.sites.index(sender), action)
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
        _open_step(env, replace(study, transcript=records.first_transcript(agreement)))


def _differs(study: StudyRecord, action: AnswerStep | SignResult) -> bool:
    """From what other sites have sent in this step."""
    is_result = isinstance(action, SignResult)
    return study.commitment is not None and (
        action.commitment != study.commitment
        or is_result != (study.status is StudyStatus.SIGNING)
        or (is_result and action.message not in study.messages)
        or (isinstance(action, SignResult) and action.statement != study.statement)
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
    if not all(messages):
        env.state.put(STUDIES, study.id, study)
    elif isinstance(action, SignResult):
        end_study(env, study, StudyStatus.DONE)
    else:
        cids = tuple(filter(None, messages))
        step = records.StudyStep(action.commitment, cids, env.context.height)
        env.state.put(records.STUDY_STEPS, records.step_key(study.id, study.step), step)
        transcript = records.next_transcript(study.transcript, action.commitment, cids)
        _open_step(env, replace(study, step=study.step + 1, transcript=transcript))


def _open_step(env: Environment, study: StudyRecord) -> None:
    nothing = (None,) * len(study.sites)
    study = replace(study, status=StudyStatus.RUNNING, commitment=None, messages=nothing)
    env.state.put(STUDIES, study.id, study)
    env.events.append(studies.StudyStepOpened(study.id, study.sites, study.step))


def _with(values: tuple[_T, ...], place: int, value: _T) -> tuple[_T, ...]:
    return (*values[:place], value, *values[place + 1 :])
