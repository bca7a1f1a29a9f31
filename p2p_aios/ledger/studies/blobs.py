"""The blobs of studies: which nodes keep, and which they wait for."""

from collections.abc import Iterator
from itertools import chain
from typing import Final

from p2p_aios.ledger.blobs import Keeper, KeptBlobs, Uploader
from p2p_aios.ledger.state import State
from p2p_aios.ledger.studies import lists
from p2p_aios.ledger.studies.records import AGREEMENTS, STUDIES, STUDY_STEPS, StudyRecord, step_key
from p2p_aios.types.studies import STEPS_MAX, StudyId, StudyStatus

LATEST_STUDIES: Final = 256
"""Of all, and again of those with rounds, which last longer. The sites of an older study upload
within the quotas of their accounts."""


def list_uploaders(state: State) -> Iterator[Uploader]:
    for id in _latest(state):
        study = state.require(STUDIES, id)
        if study.status in (StudyStatus.RUNNING, StudyStatus.SIGNING):
            yield from ((site, (step_key(id, study.step), site)) for site in study.sites)


def _latest(state: State) -> list[StudyId]:
    ids = (
        lists.listed(state, name, number)
        for name in (lists.ALL, lists.WITH_ROUNDS)
        for number in range(lists.count_of(state, name), 0, -1)[:LATEST_STUDIES]
    )
    return list(dict.fromkeys(ids))


def _study_blobs(state: State, study: StudyRecord, recorded: int) -> KeptBlobs:
    """The submission and each message count as progress, since a study may wait long after any."""
    messages = list(filter(None, study.messages))
    spec = state.require(AGREEMENTS, study.id).spec
    inputs = {*messages, spec.attachment} if spec.attachment else {*messages}
    first = max(0, recorded - 1) // len(study.sites)
    # The steps before the rounds are among the early ones, and those after them among the late.
    early = range(first, min(study.kept_from, STEPS_MAX))
    late = range(max(first, study.kept_from), study.step)
    for step in chain(early, late):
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
