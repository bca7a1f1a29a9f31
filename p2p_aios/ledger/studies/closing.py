"""For whom a step waits, and how it closes: with its last answer, or when patience has run out.

The roster is the sites that have answered the last step. Only a study with a quorum can close a
step without some, and never with fewer than the quorum. So its roster is never smaller.
"""

from dataclasses import replace
from functools import partial
from typing import Final

from p2p_aios.errors import require
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.state import State
from p2p_aios.ledger.studies import lists, records
from p2p_aios.ledger.studies.ending import end_study
from p2p_aios.ledger.studies.records import STUDIES, StudyRecord
from p2p_aios.ledger.table import number_key
from p2p_aios.types.studies import NotePurpose, StepRole, StudyId, StudyStatus, StudyStepOpened
from p2p_aios.units import Height

OPEN_TO_ALL: Final = (StepRole.OPENS_ROUND, StepRole.ROLL_CALL)
"""The roles that open a round. Sites outside the roster may answer them."""
NEEDING_QUORUM: Final = (StepRole.ROLL_CALL, StepRole.MAY_LAPSE)
_COMING_BACK: Final = (NotePurpose.RETURNED, NotePurpose.NEEDS_STATE)
_PATIENCE: Final = b"patience"
"""Before a height, it names the list of studies whose step may close then. Before the id of a
study, it names a count that is 1 while such a list has the study."""


def list_awaited(study: StudyRecord) -> list[int]:
    """The places of the sites for whose answer or signature the open step waits."""
    excused = set() if study.role is StepRole.OPENS_ROUND else set(study.absent)
    if study.role is StepRole.ROLL_CALL:
        notes = enumerate(study.notes)
        excused -= {place for place, note in notes if note and note.purpose in _COMING_BACK}
    silent = (place for place, message in enumerate(study.messages) if message is None)
    return [place for place in silent if place not in excused]


def advance_study(env: Environment, study: StudyRecord) -> None:
    """Store a study after an answer, a signature or a note, and close its step if none is due."""
    if list_awaited(study):
        env.state.put(STUDIES, study.id, _begin_patience(env, study))
    elif study.status is StudyStatus.SIGNING:
        end_study(env, study, StudyStatus.DONE)
    else:
        _close_step(env, study)


def open_step(env: Environment, study: StudyRecord) -> None:
    opened = replace(
        study,
        status=StudyStatus.RUNNING,
        commitment=None,
        messages=(None,) * len(study.sites),
        role=StepRole.PLAIN,
        closes=None,
    )
    env.state.put(STUDIES, study.id, opened)
    env.events.append(StudyStepOpened(study.id, study.sites, study.step))


def close_lapsed(env: Environment) -> None:
    """Close the steps that have a quorum, and have waited long enough for the other sites."""
    lists.work_off(env.state, _PATIENCE, env.context.height, partial(_look_again, env))


def _begin_patience(env: Environment, study: StudyRecord) -> StudyRecord:
    if study.rounds is None or study.role not in NEEDING_QUORUM or study.closes is not None:
        return study
    if sum(message is not None for message in study.messages) < study.rounds.quorum:
        return study
    closes = Height(env.context.height + study.rounds.patience)
    # Most steps close in time. One entry for each would make blocks work off stale ones.
    if not lists.count_of(env.state, _PATIENCE + study.id):
        _look_at(env.state, study.id, closes)
    return replace(study, closes=closes)


def _look_at(state: State, id: StudyId, height: Height) -> None:
    lists.push(state, _PATIENCE + number_key(height), id)
    lists.put_count(state, _PATIENCE + id, 1)


def _look_again(env: Environment, study: StudyRecord, _: int) -> None:
    lists.put_count(env.state, _PATIENCE + study.id, 0)
    if study.closes is None:
        return
    if study.closes > env.context.height:  # It is a later step than the one that made the entry.
        _look_at(env.state, study.id, study.closes)
    else:
        _close_step(env, study)


def _close_step(env: Environment, study: StudyRecord) -> None:
    commitment = require(study.commitment, "a step closes only after an answer")
    absent = tuple(place for place, message in enumerate(study.messages) if message is None)
    answers = tuple(filter(None, study.messages))
    step = records.StudyStep(commitment, answers, env.context.height, absent)
    env.state.put(records.STUDY_STEPS, records.step_key(study.id, study.step), step)
    transcript = records.next_transcript(study.transcript, commitment, study.messages)
    if study.role in OPEN_TO_ALL:
        study = replace(study, kept_from=study.step, notes=())
    open_step(env, replace(study, step=study.step + 1, transcript=transcript, absent=absent))
