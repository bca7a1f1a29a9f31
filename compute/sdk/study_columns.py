"""Fits the columns of a study, derived or not, to what its sites have published."""

from collections.abc import Sequence

from compute.sdk.sites import check_offered, read_headers
from compute.studies.cohort import read_cohort
from compute.studies.derived.lineage import find_sources
from compute.studies.derived.ordering import drop_implied
from compute.studies.rows import RowNeeds
from p2p_aios.errors import Invalid
from p2p_aios.sdk.client import Client
from p2p_aios.tables.names import column_key, listed
from p2p_aios.types.studies import StudySite, SubmitStudy


async def fit_cohort(client: Client, text: str, sites: Sequence[StudySite], table: str) -> str:
    """The cohort for these sites. Raises Invalid(`study_column_unfit`)."""
    cohort = read_cohort(text)
    if not (cohort.derived or cohort.labels):
        return text
    headers = await read_headers(client, sites, table)

    def may_be_column(name: str) -> bool:
        return all(column_key(name) in header for header in headers)

    named = (column.name for column in cohort.derived if not column.is_implied)
    if taken := [name for name in named if any(column_key(name) in own for own in headers)]:
        why = f"a site already has a column {listed(taken)}; give the derived column a new name"
        raise Invalid("study_column_unfit", why)
    return drop_implied(text, may_be_column) if len(headers) == len(sites) else text


async def check_columns(client: Client, spec: SubmitStudy, needs: RowNeeds) -> None:
    """Raises as `check_offered`."""
    cohort, addresses = read_cohort(spec.cohort), [site.address for site in spec.sites]
    headers = await read_headers(client, spec.sites, spec.table) if cohort.derived else []
    made = [column.name for column in cohort.derived]
    # One site may have a column that another derives. Then each decides for itself.
    mixed = {key for key in map(column_key, made) if any(key in header for header in headers)}

    def sources_of(*names: str) -> tuple[str, ...]:
        return find_sources(cohort.derived, [own for own in names if column_key(own) not in mixed])

    needed = sources_of(*needs.complete, *cohort.columns, *made)
    wanted = sources_of(*(needs.columns or needs.named), *(own.column for own in cohort.labels))
    await check_offered(client, addresses, spec.table, needed, wanted)
