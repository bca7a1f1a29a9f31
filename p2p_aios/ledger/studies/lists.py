"""Lists of studies, with one record for each entry. They have no limit, so nobody can fill one.

A list is named `ALL` or `WITH_ROUNDS`, or by an address for the studies of that account, or by the
`number_key` of a height for those that this block must close. `closing` prefixes such a key.
"""

from collections.abc import Callable
from typing import Final

from p2p_aios.ledger.state import State
from p2p_aios.ledger.studies.records import (
    LISTED_STUDIES,
    STUDIES,
    STUDY_COUNTS,
    ListedStudy,
    StudyCount,
    StudyRecord,
)
from p2p_aios.ledger.table import number_key
from p2p_aios.types.studies import StudyId

ALL: Final = b""
WITH_ROUNDS: Final = b"rounds"
CLOSED_SITES: Final = 256
"""A block works on due studies until they have so many sites together. The rest waits."""
_BACKLOG: Final = b"backlog"
"""After a prefix, the count of earlier blocks whose lists may not be empty."""


def count_of(state: State, name: bytes) -> int:
    return (state.get(STUDY_COUNTS, name) or StudyCount(0)).count


def put_count(state: State, name: bytes, count: int) -> None:
    state.put(STUDY_COUNTS, name, StudyCount(count) if count else None)


def listed(state: State, name: bytes, number: int) -> StudyId:
    """number: from 1 on."""
    return state.require(LISTED_STUDIES, name + number_key(number)).id


def push(state: State, name: bytes, id: StudyId) -> None:
    number = count_of(state, name) + 1
    state.put(LISTED_STUDIES, name + number_key(number), ListedStudy(id))
    put_count(state, name, number)


def pop(state: State, name: bytes) -> StudyId | None:
    if not (number := count_of(state, name)):
        return None
    id = listed(state, name, number)
    state.put(LISTED_STUDIES, name + number_key(number), None)
    put_count(state, name, number - 1)
    return id


def work_off(
    state: State, prefix: bytes, now: int, handle: Callable[[StudyRecord, int], None]
) -> None:
    """Empty the lists of the heights up to `now`, as far as one block can.

    handle: gets each study, and the height of its list.
    """
    height, work = now - count_of(state, prefix + _BACKLOG), 0
    while height <= now and work < CLOSED_SITES:
        if (id := pop(state, prefix + number_key(height))) is None:
            height, work = height + 1, work + 1
            continue
        study = state.require(STUDIES, id)
        work += len(study.sites)
        handle(study, height)
    put_count(state, prefix + _BACKLOG, now + 1 - height)
