"""What sites have said about their tables, so that nobody pays for a request that must fail."""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

from p2p_aios.codec.cid import matches
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid, Trait
from p2p_aios.ledger.compute.queries import Workers
from p2p_aios.ledger.membership.queries import list_members
from p2p_aios.ledger.query import NoParameters
from p2p_aios.ledger.studies.queries import DescribedSite, GetStudySite, get_site, get_tables
from p2p_aios.ledger.studies.records import NAME
from p2p_aios.sdk.chapters import describe_outdated, follows_chapter
from p2p_aios.sdk.client import Client
from p2p_aios.tables.names import column_key, listed, quoted
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.studies import StudyKind, StudySite
from p2p_aios.units import Address


async def read_sites(client: Client, addresses: Iterable[Address]) -> dict[Address, DescribedSite]:
    """Those of them that have described themselves."""
    sites = {}
    for address in addresses if await follows_chapter(client, NAME, 1) else ():
        try:
            sites[address] = await client.read(get_tables, GetStudySite(address))
        except Invalid as fault:
            if not fault.has(Trait.ABSENT):
                raise
    return sites


async def list_sites(client: Client, workers: Workers) -> tuple[list[dict[str, Any]], bool]:
    """The sites among members and workers, and whether the network is private."""
    members = await client.read(list_members, NoParameters())
    names = {each.account: each.name for each in members.named}
    jobs = {each.address: [kind.name.lower() for kind in each.kinds] for each in workers}
    now_ms, sites = (await client.block()).header.timestamp_ms, []
    addresses = sorted({*members.members, *jobs}, key=lambda at: (names.get(at, ""), at))
    for address, site in (await read_sites(client, addresses)).items():
        kinds = jobs.get(address, [])
        with suppress(Invalid):  # It may offer no studies.
            offer = (await client.read(get_site, GetStudySite(address))).offer
            kinds += [kind.name for kind in offer.kinds]
        fields = {
            "address": format_address(address),
            "name": names.get(address),
            "kinds": list(dict.fromkeys(kinds)),
            "needs_approval": site.presence.needs_approval,
            "seen_ms": site.presence.seen_ms,
            "is_off": site.presence.is_off(now_ms),
            "tables": {each.name: list(each.columns) for each in site.description.tables},
        }
        sites.append(fields)
    return sites, members.is_private


async def check_offered(
    client: Client,
    sites: Sequence[Address],
    table: str,
    needed: Sequence[str],
    wanted: Sequence[str] = (),
) -> None:
    """needed: columns that each of the sites must have. wanted: those that one must have.

    Raises Invalid: `table_not_offered`, `unknown_column`.
    """
    headers = []
    for address, site in (await read_sites(client, sites)).items():
        tables = {each.name: each.columns for each in site.description.tables}
        who = format_address(address)
        if table and table not in tables:
            why = f"{who} offers no table {quoted(table)}; it has {listed([*tables])}"
            raise Invalid("table_not_offered", why)
        if columns := tables.get(table or next(iter(tables), "")):
            _require(needed, columns, who)
            headers.append(columns)
    if sites and len(headers) == len(sites):
        _require(wanted, sorted({name for names in headers for name in names}), "any of the sites")


async def read_headers(client: Client, sites: Sequence[StudySite], table: str) -> list[set[str]]:
    """The `column_key`s of this table, for each site that has published them."""
    headers = []
    for site in (await read_sites(client, [site.address for site in sites])).values():
        tables = {offered.name: offered.columns for offered in site.description.tables}
        if columns := tables.get(table or next(iter(tables), "")):
            headers.append({*map(column_key, columns)})
    return headers


async def check_upgraded(client: Client, sites: Sequence[StudySite], kind: StudyKind) -> None:
    """Raises Invalid(`study_not_offered`) if a site offers only earlier versions of this kind."""
    outdated = []
    for site in sites:
        with suppress(Invalid):  # The chain will say what a site without an offer lacks.
            offer = (await client.read(get_site, GetStudySite(site.address))).offer
            versions = [offered.version for offered in offer.kinds if offered.name == kind.name]
            if versions and max(versions) < kind.version:
                outdated.append(quoted(site.name))
    if outdated:
        why = f"the study needs version {kind.version} of {kind.name}"
        raise Invalid("study_not_offered", f"{why}, so {describe_outdated('site', outdated)}")


async def check_task_offered(client: Client, task: SubmitTask, uploads: Iterable[bytes]) -> None:
    """Each named contributor must fit, or else some worker. Raises as `check_offered`."""
    from compute.features.api import chat_columns_of, decode_features

    own = (blob for blob in uploads if task.features and matches(task.features, blob))
    document = next(map(decode_features, own), None)
    if document is not None and task.plan.mitigation is None:
        document = replace(document, fairness=None)
    columns = () if document is None or chat_columns_of(document) else document.column_names
    named, faults = [each.address for each in task.contributors], []
    for sites in [named] if named else [[each.address] for each in await client.workers()]:
        try:
            return await check_offered(client, sites, task.table, columns)
        except Invalid as fault:
            faults.append(fault)
    if faults:
        raise faults[0]


def _require(names: Sequence[str], columns: Sequence[str], who: str) -> None:
    def fold(name: str) -> str:
        """A model also finds `first name` as `FirstName`. In doubt, the site decides."""
        return "".join(filter(str.isalnum, column_key(name)))

    known = set(map(fold, columns))
    if absent := [name for name in names if fold(name) not in known]:
        why = f"column {listed(absent)} is not offered at {who}; on offer: {listed(columns)}"
        raise Invalid("unknown_column", why)
