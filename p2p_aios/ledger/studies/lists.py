"""Lists of studies, with one record for each entry. They have no limit, so nobody can fill one.

A list is named `ALL`, or by an address for the studies of that account, or by the `number_key` of
a height for those that this block must close.
"""

from typing import Final

from p2p_aios.ledger.state import State
from p2p_aios.ledger.studies.records import LISTED_STUDIES, STUDY_COUNTS, ListedStudy, StudyCount
from p2p_aios.ledger.table import number_key
from p2p_aios.types.studies import StudyId

ALL: Final = b""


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
