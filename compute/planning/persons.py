"""Says what it means for a task that a person has several rows."""

from collections.abc import Iterator, Sequence
from typing import Final

import numpy as np

from compute.features.api import TableColumns, find_identifiers
from compute.features.document import FeaturesDocument, basket_of
from compute.planning.split import persons_of
from compute.planning.wishes import TaskWishes
from p2p_aios.tables.faults import as_argument
from p2p_aios.tables.names import column_key, quoted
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
    """Sentences for the owner of the tables. test: None if rows of the sites are held back."""
    label, person = features.label.name, wishes.person
    if (basket := basket_of(features)) is not None:
        if basket.size <= ITEMS_FEW:
            yield (
                f"--per recommends values of {quoted(label)} to each {quoted(basket.name)}; to "
                "predict it from the other columns, use --person in its place"
            )
        return
    if person is None:
        if (person := _find_person(sites, label)) is None:
            return
        if test is None:
            yield (
                f"the test rows are held back one by one, so a {quoted(person)} can be trained on "
                f"and tested. That makes the scores too good; --person {as_argument(person)} "
                "prevents it"
            )
    sites = [site for site in sites if TableColumns(site.table).spelling(person)]
    if sites and wishes.has_guarantee:
        most = np.bincount(np.concatenate(persons_of(sites, person))).max(initial=0)
        if most > 1:
            yield (
                f"{ROW_GUARANTEE}: one {quoted(person)} has up to {most:,} "
                f"rows, and for them together it can be {most:,} times as large, with a larger δ"
            )
        else:
            yield ROW_GUARANTEE
    if test is not None and TableColumns(test.table).spelling(person):
        tested, *trained = persons_of([test, *sites], person)
        harm = "their test rows become public, and " if wishes.is_private else ""
        for site, persons in zip(sites, trained, strict=True):
            if count := len(np.intersect1d(tested, persons)):
                yield (
                    f"{test.path} shares {count:,} of its values of {quoted(person)} with "
                    f"{site.path}; if these are the same persons, {harm}the scores are too good"
                )


def _find_person(sites: Sequence[LoadedTable], label: str) -> str | None:
    for site in sites:
        for name, identifier in find_identifiers(site.table).items():
            if identifier.repeats and column_key(name) != column_key(label):
                return name
    return None
