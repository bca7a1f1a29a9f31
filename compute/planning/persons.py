"""Says what it means for a task that a person has several rows."""

from collections.abc import Iterator, Sequence
from typing import Final

import numpy as np

from compute.export.manifest import TESTED_PERSONS
from compute.features.api import TableColumns, numbers_persons
from compute.features.document import FeaturesDocument, basket_of
from compute.planning.split import find_person, persons_of
from compute.planning.wishes import TaskWishes
from compute.studies.quality.accepting import ACCEPT_REPEATS, refuse_row_epsilon
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import quoted
from p2p_aios.tables.reader import LoadedTable

ROW_GUARANTEE: Final = "ε holds for a row, not for a person"
ITEMS_FEW: Final = 10
"""So few items of a recommendation may be meant as classes."""


def note_persons(
    features: FeaturesDocument,
    wishes: TaskWishes,
    sites: Sequence[LoadedTable],
    test: LoadedTable | None,
) -> Iterator[str]:
    """Sentences for the owner of the tables. test: None if rows of the sites are held back.

    Raises Invalid(`persons_repeated`), unless the user has accepted that identifiers repeat.
    """
    label, person = features.label.name, wishes.person
    if (basket := basket_of(features)) is not None:
        if basket.size <= ITEMS_FEW:
            yield (
                f"--per recommends values of {quoted(label)} to each {quoted(basket.name)}; to "
                "predict it from the other columns, use --person in its place"
            )
        return
    if test is None:  # Their persons were held back whole, and no ε is promised.
        return
    if person is None:
        person = guess_person(sites, label, wishes)
    if person is None:  # Each table may have a person only once.
        person = next(filter(numbers_persons, test.table.column_names), None)
    if person is None:
        return
    sites = [site for site in sites if TableColumns(site.table).spelling(person)]
    if sites and wishes.has_guarantee:
        most = np.bincount(np.concatenate(persons_of(sites, person))).max(initial=0)
        if most > 1 and not wishes.accepts_repeats:
            raise refuse_row_epsilon(f"one {quoted(person)} has up to {most:,} rows")
        if most > 1:
            yield (
                f"{ROW_GUARANTEE}: one {quoted(person)} has up to {most:,} "
                f"rows, and for them together it can be {most:,} times as large, with a larger δ"
            )
        elif wishes.person:
            yield ROW_GUARANTEE
    if TableColumns(test.table).spelling(person):
        tested, *trained = persons_of([test, *sites], person)
        harm = "their test rows become public, and " if wishes.is_private else ""
        for site, persons in zip(sites, trained, strict=True):
            if count := len(np.intersect1d(tested, persons)):
                said = (
                    f"{test.path} shares {count:,} of its values of {quoted(person)} with "
                    f"{site.path}; if these are the same persons, {harm}the scores are too good"
                )
                if not wishes.accepts_repeats:
                    way = f"Remove them from --test, or if they are others, give {ACCEPT_REPEATS}"
                    raise Invalid("persons_repeated", f"{said}. {way}")
                yield said


def doubt_tested_persons(wishes: TaskWishes, label: str, test: LoadedTable) -> list[str]:
    """Make the warning that takes the intervals from a card, if persons have several test rows."""
    person = None if wishes.per else wishes.person or guess_person([test], label, wishes)
    if person is None or not TableColumns(test.table).spelling(person):
        return []
    (persons,) = persons_of([test], person)
    return [TESTED_PERSONS] if len(np.unique(persons)) < len(persons) else []


def guess_person(sites: Sequence[LoadedTable], label: str, wishes: TaskWishes) -> str | None:
    """Name the first identifier that repeats at a site."""
    used = [label, *(name for name, kind in wishes.kinds.items() if kind != "ignore")]
    repeated = (find_person(site.table, [*used, wishes.text or ""]) for site in sites)
    return next((name for name, _ in filter(None, repeated)), None)
