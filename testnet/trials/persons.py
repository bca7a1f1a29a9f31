"""Finds the column of persons in the user's own files. A real site would not tell its name."""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from compute.contributor.studies.api import IdentifierCount
from compute.sdk.studies import StudyOrder, order_study
from compute.studies.cohort import read_cohort
from compute.studies.quality.accepting import REPEATED_IDS
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key


def name_person(
    order: StudyOrder, identifiers: Mapping[str, Sequence[IdentifierCount]], cell_min: int
) -> StudyOrder:
    """Add `--person` to an order, if one identifier repeats and every row of every site has it.

    Otherwise the order stays as it is, and the sites refuse it if an identifier repeats.
    identifiers: those of each site, among the rows that the order uses.
    """
    checks, cohort = order.algorithm.checks_of(order.asked), read_cohort(order.cohort)
    if not checks or checks.person or not (checks.holds_back or checks.can_cluster):
        return order
    counts = [count for site in identifiers.values() for count in site]
    repeated = {column_key(it.column): it.column for it in counts if it.repeats >= cell_min}
    if len(repeated) != 1 or REPEATED_IDS in cohort.accepted:
        return order
    ((key, column),) = repeated.items()
    filled = sum(count.is_filled and column_key(count.column) == key for count in counts)
    analysed = map(column_key, (*(order.needs.columns or ()), *order.needs.named))
    if filled != len(identifiers) or key in analysed:
        return order
    try:
        named = order_study(order.kind.name, **{**order.options, "person": column})
    except Invalid:  # As with curves alone, which have no errors by person.
        return order
    return replace(named, cohort=order.cohort, purpose=order.purpose, table=order.table)
