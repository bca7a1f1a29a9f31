"""A row is an episode at risk. Curves hold only if each person has one course, with one end."""

from dataclasses import dataclass
from typing import Final

import numpy as np
from numpy.typing import NDArray

from compute.studies.algorithm import COUNT_BITS, Asking, StudyFacts
from compute.studies.kinds.survival.follow_up import CompetingFollowUp
from compute.studies.kinds.survival.settings import SurvivalSettingsV2
from compute.studies.regression.robust import person_keys
from compute.studies.ring import SumLayout
from compute.studies.rows import RowChunk, SiteRows
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import quoted

_EPISODE: Final = np.dtype([("person", "i8"), ("start", "f8"), ("stop", "f8"), ("ends", "?")])
_LEFT_OUT: Final = "Curves, medians and log-rank tests are left out, because"


def check_episodes(
    settings: SurvivalSettingsV2, ends: CompetingFollowUp, study: StudyFacts, tolerance: float
) -> Asking[tuple[bool, list[str]]]:
    """Find whether curves may be estimated. Also returns warnings.

    Raises Invalid(`study_column_unfit`).
    """
    start, person = settings.start, settings.person
    if not start and not person:
        return True, []
    if start:
        study.require_numbers(start)
    unfit, repeats = yield FlagEpisodes(ends, start, person, tolerance, study.rules.cell_min)
    if start and unfit:
        raise Invalid(
            "study_column_unfit",
            f"in some rows, {quoted(start)} is negative or not before {quoted(settings.time)}; "
            "correct them, or --derive the difference and exclude them by --where",
        )
    if repeats and person:
        return False, [
            f"{_LEFT_OUT} some persons have rows that overlap or follow an event. To get them, "
            "select each person's time to the first event with --where."
        ]
    if repeats:
        return False, [
            f"{_LEFT_OUT} an identifier repeats, so that events may repeat too. Name the "
            "identifier with --person."
        ]
    if person:
        return True, []
    return True, [
        "Each row counts as a person who enters at its start. If persons have several rows, name "
        "their identifier with --person: repeated events make curves and errors wrong."
    ]


@dataclass(frozen=True, slots=True)
class FlagEpisodes:
    """Whether a site has an impossible start, and whether a person may have several courses."""

    TAG = "FlagEpisodes"

    ends: CompetingFollowUp
    start: str | None
    person: str | None
    tolerance: float
    cell_min: int
    layout: SumLayout = ((2, COUNT_BITS),)

    def measure(self, rows: SiteRows) -> list[int]:
        return [any(rows.chunks.map(self._has_unfit_start)), self._has_repeats(rows)]

    def _has_unfit_start(self, chunk: RowChunk) -> bool:
        if not self.start:
            return False
        starts, stops = chunk.numbers(self.start), chunk.numbers(self.ends.time)
        return bool(((starts < 0) | (stops - starts <= self.tolerance)).any())

    def _has_repeats(self, rows: SiteRows) -> bool:
        if not self.person:
            return rows.repeated is not None and rows.repeated.rows >= self.cell_min
        episodes = np.concatenate(list(rows.chunks.map(self._read)))
        episodes = episodes[np.lexsort((episodes["stop"], episodes["person"]))]
        earlier, later = episodes[:-1], episodes[1:]
        is_new_course = earlier["ends"] | (later["start"] < earlier["stop"] - self.tolerance)
        return bool((is_new_course & (earlier["person"] == later["person"])).any())

    def _read(self, chunk: RowChunk) -> NDArray[np.void]:
        episodes = np.empty(len(chunk), _EPISODE)
        episodes["person"] = person_keys(str(self.person), chunk)
        episodes["start"] = chunk.numbers(self.start) if self.start else -np.inf
        episodes["stop"] = chunk.numbers(self.ends.time)
        episodes["ends"] = self.ends.events(chunk)
        return episodes
