"""The outcome of a survival study: a time, and whether an event or censoring came at that time."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final

import numpy as np
from numpy.typing import NDArray

from compute.studies.algorithm import COUNT_BITS, Asking, StudyFacts, in_slot
from compute.studies.descriptive.levels import Levels, find_levels
from compute.studies.outcomes import known_positive, names_censoring, names_surviving
from compute.studies.quality.accepting import WARNING_VERSION_MAX, is_refused, refuse_columns
from compute.studies.result import Figure, in_quotes
from compute.studies.ring import SumLayout
from compute.studies.rows import RowChunk, SiteRows
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, listed, quoted

_WORDS: Final = {"false": "0", "no": "0", "true": "1", "yes": "1"}
_FALSE_ALARMS: Final = 0.01
"""At most this share of studies with alike sites has a site without events flagged by chance."""


@dataclass(frozen=True, slots=True)
class FollowUp:
    TAG = "FollowUp"

    time: str
    event: str
    event_value: str

    def events(self, chunk: RowChunk) -> NDArray[np.bool_]:
        return _has_value(chunk, self.event, [self.event_value])


@dataclass(frozen=True, slots=True)
class CompetingFollowUp(FollowUp):
    """Follow-up until the first event of any kind."""

    TAG = "CompetingFollowUp"

    competing: tuple[str, ...]

    def events(self, chunk: RowChunk) -> NDArray[np.bool_]:
        return _has_value(chunk, self.event, [self.event_value, *self.competing])

    def competes(self, chunk: RowChunk) -> NDArray[np.bool_]:
        return _has_value(chunk, self.event, self.competing)


def _has_value(chunk: RowChunk, column: str, values: Sequence[str]) -> NDArray[np.bool_]:
    places, labels = chunk.labels(column)
    return np.array([is_among(label, values) for label in labels], bool)[places]


def is_among(label: str, values: Sequence[str]) -> bool:
    """Case does not count, and neither does the spelling of 0 and 1."""
    return _code(label) in map(_code, values)


def _code(label: str) -> str:
    key = column_key(label).removesuffix(".0")
    return _WORDS.get(key, key)


def require_clear_event(event: str, value: str | None) -> None:
    """Ask which value is the event if the name suggests that 1 is not.

    Raises Invalid(`study_events_unclear`).
    """
    if value is None and (names_censoring(event) or names_surviving(event)):
        raise Invalid(
            "study_events_unclear",
            f"the name of column {quoted(event)} suggests that 1 or yes means no event; if so, "
            "give --event-value 0, and otherwise the value of an event, such as --event-value 1",
        )


def read_follow_up(
    time: str, event: str, value: str | None, study: StudyFacts, competing: tuple[str, ...] = ()
) -> Asking[tuple[FollowUp, int, list[str]]]:
    """Find how events are coded. Also returns the number of events, and warnings.

    Raises Invalid: `study_column_unfit`, `study_events_unclear`, `cohort_too_small`,
    `sites_differ`.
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
            levels = (yield from find_outcomes(event, study)) if study.version > 1 else Levels()
            if not levels.rare and (known := known_positive(levels.names)):
                return (yield from read_follow_up(time, event, str(known), study))
            raise Invalid(
                "study_events_unclear",
                f"{column} is not coded 0/1, false/true or no/yes at {listed(sites)}, nor 1/2 at "
                "all sites; use the same codes everywhere, and name the event by --event-value"
                + _offer_values(levels),
            )
        value, events = "2", study.rows - events
        warnings.append(f"The {column} was read as in R: 1 is censored, and 2 is an event.")
    if events < study.rules.cell_min:
        why = f"fewer than {study.rules.cell_min} rows have the event '{value or 1}'"
        why += f" in {column}; check --event-value and the cohort"
        levels = (yield from find_outcomes(event, study)) if study.version > 1 else Levels()
        raise Invalid("cohort_too_small", why + _offer_values(levels))
    follow_up = FollowUp(time, event, value or "1")
    if uniform and events < study.rows and study.version > 1:
        (uniform,) = yield FlagUniformSite(follow_up, events, study.rows, len(study.sites))
    is_mixed = bool(binary and like_r)
    if is_mixed and competing and study.version > WARNING_VERSION_MAX:
        ends = CompetingFollowUp(time, event, follow_up.event_value, competing)
        is_mixed = yield from _has_uniform_site(ends, study)
    if uniform or is_mixed:
        finding = (
            f"Check that '{value or 1}' in {column} means an event at every site: some "
            "have only events, no events, or other codes than the rest."
        )
        if events < study.rows and is_refused(event, study):  # Without censoring, all are alike.
            raise refuse_columns([event], [finding])
        warnings.append(finding)
    return follow_up, events, warnings


def _has_uniform_site(ends: CompetingFollowUp, study: StudyFacts) -> Asking[bool]:
    """Tell whether a site lacks censored rows beyond chance.

    Of the codes 0, 1 and 2, one small site may well have only 0 and 1, and another only 1 and 2.
    """
    events, *_ = yield CheckFollowUp(ends, len(study.sites))
    (sites,) = yield FlagUniformSite(ends, events, study.rows, len(study.sites))
    return sites > 0


def _offer_values(levels: Levels) -> str:
    """A single common value is not named, since it may be the outcome of the whole cohort."""
    return f"; its common values are {listed(levels.names)}" if levels.names[1:] else ""


def find_outcomes(event: str, study: StudyFacts) -> Asking[Levels]:
    """Find the common values of the event's column. Case never counts there, so nothing warns."""
    return find_levels(event, replace(study, warnings=[]))


def name_outcomes(
    follow_up: CompetingFollowUp, levels: Levels, censored_rows: int, study: StudyFacts
) -> tuple[dict[str, Figure], list[str]]:
    """List the values of events and of censored rows.

    Raises Invalid(`study_events_unclear`) if the latter have several, unless that is accepted.
    """
    censored = dict(zip(levels.names, levels.counts, strict=True))
    events = [name for name in censored if _code(name) == _code(follow_up.event_value)]
    competing = [name for name in censored if is_among(name, follow_up.competing)]
    for name in [*events, *competing]:
        del censored[name]
    rare = censored_rows - sum(censored.values())
    named = ", ".join(map(in_quotes, censored)) or "all other values"
    if censored and rare:
        named += " and one or more rare values"
    event = ", ".join(map(in_quotes, events or [follow_up.event_value]))
    facts: dict[str, Figure] = {"event_values": event, "censored_values": named}
    warnings = [
        f"Few or no rows have the value {in_quotes(value)} of --competing. Check its spelling."
        for value in follow_up.competing
        if not is_among(value, competing)
    ]
    if len(set(map(_code, censored))) + bool(rare) < 2 and rare < study.rules.cell_min:
        return facts, warnings
    finding = (
        f"Several values of column {in_quotes(follow_up.event)} count as censored: {named}. If one "
        f"also means {event}, correct the files, or use a site's --recode. If one means unknown, "
        "leave it out with --where. If one is a competing event, the curves overstate the risk: "
        "name it with --competing."
    )
    if is_refused(follow_up.event, study):
        raise refuse_columns([follow_up.event], [*warnings, finding], code="study_events_unclear")
    return facts, [*warnings, finding]


@dataclass(frozen=True, slots=True)
class FlagUniformSite:
    """Whether a site has only events or none, in more rows than the others' share explains."""

    TAG = "FlagUniformSite"

    follow_up: FollowUp
    events: int
    rows: int
    sites: int
    layout: SumLayout = ((1, 16),)

    def measure(self, rows: SiteRows) -> list[int]:
        (events,) = rows.add(lambda chunk: [int(self.follow_up.events(chunk).sum())])
        if 0 < events < rows.count:
            return [0]
        # Fisher's exact test: the chance that so many rows, drawn from all, have this outcome.
        alike, drawn = self.events if events else self.rows - self.events, np.arange(rows.count)
        return [int(np.prod((alike - drawn) / (self.rows - drawn)) * self.sites < _FALSE_ALARMS)]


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
            int((chunk.numbers(self.follow_up.time) < 0).sum()),
            int(self.follow_up.events(chunk).sum()),
            any(_code(label) not in ("0", "1") for label in labels),
            any(label not in ("1", "2") for label in labels),
        ]
