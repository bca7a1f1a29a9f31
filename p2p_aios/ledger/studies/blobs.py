"""The blobs of studies: which nodes keep, and which they wait for."""

from collections.abc import Iterator
from typing import Final

from p2p_aios.ledger.blobs import Keeper, KeptBlobs, Uploader
from p2p_aios.ledger.state import State
from p2p_aios.ledger.studies import lists
from p2p_aios.ledger.studies.records import AGREEMENTS, STUDIES, STUDY_STEPS, StudyRecord, step_key
from p2p_aios.types.studies import StudyId, StudyStatus

LATEST_STUDIES: Final = 256
"""The sites of an older study upload within the quotas of their accounts."""


def list_uploaders(state: State) -> Iterator[Uploader]:
    for id in _latest(state):
        study = state.require(STUDIES, id)
        if study.status in (StudyStatus.RUNNING, StudyStatus.SIGNING):
            yield from ((site, (step_key(id, study.step), site)) for site in study.sites)


def _latest(state: State) -> list[StudyId]:
    numbers = range(lists.count_of(state, lists.ALL), 0, -1)[:LATEST_STUDIES]
    return [lists.listed(state, lists.ALL, number) for number in numbers]


def _study_blobs(state: State, study: StudyRecord, recorded: int) -> KeptBlobs:
    """The submission and each message count as progress, since a study may wait long after any."""
    messages = list(filter(None, study.messages))
    spec = state.require(AGREEMENTS, study.id).spec
    inputs = {*messages, spec.attachment} if spec.attachment else {*messages}
    for step in range(max(0, recorded - 1) // len(study.sites), study.step):
        inputs.update(state.require(STUDY_STEPS, step_key(study.id, step)).messages)
    progress = 1 + study.step * len(study.sites) + len(messages)
    results = messages[:1] if study.status is StudyStatus.DONE else []
    return KeptBlobs(
        results,
        inputs,
        progress,
        not study.status.is_open,
        is_fetched=True,
        fetched_bytes_max=spec.message_bytes_max,
        may_idle=True,
    )


STUDY_KEEPER: Final = Keeper(STUDIES, _study_blobs, _latest)
