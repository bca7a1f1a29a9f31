"""The outcome of a survival study: a time, and whether an event or censoring came at that time."""

from dataclasses import dataclass
from typing import Final

import numpy as np
from numpy.typing import NDArray

from compute.studies.algorithm import COUNT_BITS, Asking, StudyFacts, in_slot
from compute.studies.ring import SumLayout
from compute.studies.rows import RowChunk, SiteRows
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, listed, quoted

_WORDS: Final = {"false": "0", "no": "0", "true": "1", "yes": "1"}


@dataclass(frozen=True, slots=True)
class FollowUp:
    TAG = "FollowUp"

    time: str
    event: str
    event_value: str

    def events(self, chunk: RowChunk) -> NDArray[np.bool_]:
        places, labels = chunk.labels(self.event)
        return np.array([_code(label) == _code(self.event_value) for label in labels], bool)[places]


def _code(label: str) -> str:
    key = column_key(label).removesuffix(".0")
    return _WORDS.get(key, key)


def read_follow_up(
    time: str, event: str, value: str | None, study: StudyFacts
) -> Asking[tuple[FollowUp, int, list[str]]]:
    """Find how events are coded. Also returns the number of events, and warnings.

    Raises Invalid: `study_column_unfit`, `study_events_unclear`, `cohort_too_small`.
    """
    study.require_numbers(time)
    question = CheckFollowUp(FollowUp(time, event, value or "1"), len(study.sites))
    events, negative, uniform, binary, like_r, *strange = yield question
    column, warnings = f"column '{event}'", []
    if negative:
        why = f"column {quoted(time)} has negative times; correct them, or exclude them by --where"
        raise Invalid("study_column_unfit", why)
    if value is None and (sites := [s for s, n in zip(study.sites, strange, strict=True) if n]):
        if binary or like_r < len(sites):
            raise Invalid(
                "study_events_unclear",
                f"{column} is not coded 0/1, false/true or no/yes at {listed(sites)}, nor 1/2 at "
                "all sites; use the same codes everywhere, and name the event by --event-value",
            )
        value, events = "2", study.rows - events
        warnings.append(f"The {column} was read as in R: 1 is censored, and 2 is an event.")
    if events < study.rules.cell_min:
        why = f"fewer than {study.rules.cell_min} rows have the event '{value or 1}'"
        raise Invalid("cohort_too_small", f"{why} in {column}; check --event-value and the cohort")
    if uniform or (binary and like_r):
        warnings.append(
            f"Check that '{value or 1}' in {column} means an event at every site: some "
            "have only events, no events, or other codes than the rest."
        )
    return FollowUp(time, event, value or "1"), events, warnings


@dataclass(frozen=True, slots=True)
class CheckFollowUp:
    """A site's events, and flags that spell none of its values."""

    TAG = "CheckFollowUp"

    follow_up: FollowUp
    sites: int

    @property
    def layout(self) -> SumLayout:
        return ((5 + self.sites, COUNT_BITS),)

    def measure(self, rows: SiteRows) -> list[int]:
        negative, events, not_binary, not_r = rows.add(self._count)
        flags = [negative > 0, rows.count > 0 and events in (0, rows.count)]
        flags += [not_r > 0 and not not_binary, not_binary > 0 and not not_r]
        return [events, *flags, *in_slot([not_binary > 0], rows.site, self.sites)]

    def _count(self, chunk: RowChunk) -> list[int]:
        _, labels = chunk.labels(self.follow_up.event)
        return [
            (chunk.numbers(self.follow_up.time) < 0).sum(),
            self.follow_up.events(chunk).sum(),
            any(_code(label) not in ("0", "1") for label in labels),
            any(label not in ("1", "2") for label in labels),
        ]
