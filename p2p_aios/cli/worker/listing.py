"""`aios worker list`: the workers, and what sites offer."""

from contextlib import suppress
from typing import TYPE_CHECKING, Annotated, Any, get_type_hints

import typer

from p2p_aios.cli.shell.display import (
    emit,
    emit_fields,
    emit_json,
    plain_text,
    print_table,
    text_of,
)
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.worker.joining import protection_text
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.queries import Workers, WorkerView
from p2p_aios.ledger.membership.queries import list_members
from p2p_aios.ledger.query import NoParameters
from p2p_aios.ledger.studies.queries import GetStudySite, get_site
from p2p_aios.system.terminal import say
from p2p_aios.types.compute import JobKind
from p2p_aios.types.pretrained import NO_BASES, TABLES_ONLY
from p2p_aios.units import Millis

if TYPE_CHECKING:
    from p2p_aios.sdk.client import Client


def list_all(
    is_sites: Annotated[
        bool, typer.Option("--sites", help="Only the sites and their tables, also as JSON.")
    ] = False,
) -> None:
    """List all workers, and the sites with their tables and columns.

    \b
    aios worker list
    """
    workers = ask(lambda client: client.workers())
    if current().is_json and not is_sites:
        return emit(workers, Workers)
    sites, is_private = ask(lambda client: _read_sites(client, workers))
    if current().is_json:
        return emit_json(sites)
    if workers and not is_sites:
        _print_workers(workers, is_private)
    elif not sites:
        say("none")
    return _print_sites(sites)


async def _read_sites(client: "Client", workers: Workers) -> tuple[list[dict[str, Any]], bool]:
    """The sites among members and workers, and whether the network is private."""
    from compute.sdk.sites import read_sites

    members = await client.read(list_members, NoParameters())
    names = {each.account: each.name for each in members.named}
    jobs = {each.address: [kind.name.lower() for kind in each.kinds] for each in workers}
    now_ms, sites = (await client.block()).header.timestamp_ms, []
    addresses = sorted({*members.members, *jobs}, key=lambda at: (names.get(at, ""), at))
    for address, site in (await read_sites(client, addresses)).items():
        kinds = jobs.get(address, [])
        with suppress(Invalid):  # It may offer no studies.
            offer = (await client.read(get_site, GetStudySite(address))).offer
            kinds += dict.fromkeys(kind.name for kind in offer.kinds)
        fields = {
            "address": format_address(address),
            "name": names.get(address),
            "kinds": kinds,
            "needs_approval": site.presence.needs_approval,
            "seen_ms": site.presence.seen_ms,
            "is_off": site.presence.is_off(now_ms),
            "tables": {each.name: list(each.columns) for each in site.description.tables},
        }
        sites.append(fields)
    return sites, members.is_private


def _print_workers(workers: Workers, is_private: bool) -> None:
    columns = ["address", "home", "kinds", "submitters", "held", "capacity", "speed", "bond"]
    titles, columns = (
        (["worker", "kinds"], ["address", "kinds"]) if is_private else (columns, columns)
    )
    hints = get_type_hints(WorkerView, include_extras=True)
    rows = [
        [
            *(text_of(getattr(worker, column), hints[column]) for column in columns),
            protection_text(worker.protection),
        ]
        for worker in workers
    ]
    print_table((*titles, "protection"), rows)
    if batching := [worker for worker in workers if JobKind.BATCH in worker.kinds]:
        say("")
        rows = [[text_of(it.address, hints["address"]), _batches_text(it)] for it in batching]
        print_table(("worker", "batches"), rows)


def _batches_text(worker: WorkerView) -> str:
    bases = worker.batches or NO_BASES
    owners, ids = (f"{owner}/*" for owner in bases.owners), (id.hex()[:16] for id in bases.ids)
    return ", ".join((TABLES_ONLY, *owners, *ids))


def _print_sites(sites: list[dict[str, Any]]) -> None:
    for site in sites:
        fields = {
            "site": site["address"],
            "kinds": plain_text(site["kinds"]),
            "approval": "needed" if site["needs_approval"] else "not needed",
            "last_seen": text_of(site["seen_ms"], Millis) + " (off)" * site["is_off"],
        }
        say("")
        emit_fields(fields)
        tables = [
            [name, ", ".join(names) or "not listed"] for name, names in site["tables"].items()
        ]
        print_table(("table", "columns"), tables)
