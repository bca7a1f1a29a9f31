"""`aios worker list`: the workers, and what sites offer."""

import time
from collections.abc import Callable, Sequence
from typing import Annotated, Any, Final, get_type_hints

import typer

from compute.contributor.offering import protection_text
from compute.sdk.sites import list_sites
from p2p_aios.cli.shell.display import (
    emit_fields,
    emit_json,
    json_version,
    plain_text,
    print_table,
    text_of,
)
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.codec import schema
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.api import Workers, WorkerView
from p2p_aios.sdk.client import Client
from p2p_aios.system.terminal import say
from p2p_aios.types.compute import JobKind, WorkerCondition
from p2p_aios.types.pretrained import NO_BASES, TABLES_ONLY
from p2p_aios.types.work_history import WorkerTotals
from p2p_aios.units import Address, Amount, Millis

CONDITIONS: Final = {
    WorkerCondition.READY: "ready",
    WorkerCondition.MISSED: "just missed",
    WorkerCondition.SILENT: "off (silent)",
    WorkerCondition.STOPPED: "off (stopped)",
}


def list_all(
    is_sites: Annotated[
        bool, typer.Option("--sites", help="Only the sites and their tables, also as JSON.")
    ] = False,
) -> None:
    """List all workers with their work, and the sites with their tables and columns.

    Machines, cores, speed and the names of models are each worker's own claim.

    \b
    aios worker list
    """
    workers = ask(lambda client: client.workers())
    if current().is_json and not is_sites:
        return _emit_workers(workers)
    sites, is_private = ask(lambda client: list_sites(client, workers))
    if current().is_json:
        return emit_json(sites)
    if workers and not is_sites:
        _print_workers(workers, is_private)
    elif not sites:
        say("none")
    return _print_sites(sites)


async def _count_work(client: Client) -> tuple[dict[Address, WorkerTotals], list[str]]:
    """The totals by worker, and what they lack. A node may have none."""
    from p2p_aios.sdk.earnings import describe_gaps, read_totals

    try:
        counted = await read_totals(client)
    except (Invalid, Unavailable) as fault:
        return {}, [f"Deliveries and coins are unknown: {fault.message}."]
    return {totals.address: totals for totals in counted.workers}, describe_gaps(counted.blocks)


def _emit_workers(workers: Workers) -> None:
    entries = schema.to_json(workers, Workers, json_version())
    if json_version() is None:
        totals, _ = ask(_count_work)
        for worker, entry in zip(workers, entries, strict=True):
            entry["totals"] = schema.to_json(totals.get(worker.address), WorkerTotals | None)
    emit_json(entries)


def _print_workers(workers: Workers, is_private: bool) -> None:
    totals, gaps = ask(_count_work)
    _print_rows(workers, lambda worker: _work_cells(worker, totals.get(worker.address)))
    if gaps:
        say(*gaps)
    say("")
    _print_rows(workers, lambda worker: _offer_cells(worker, is_private))
    for kind, cells in ((JobKind.TRAIN, _training_cells), (JobKind.BATCH, _batch_cells)):
        if offering := [worker for worker in workers if kind in worker.kinds]:
            say("")
            _print_rows(offering, cells)


def _print_rows(
    workers: Sequence[WorkerView], cells: Callable[[WorkerView], dict[str, str]]
) -> None:
    rows = [[format_address(worker.address), *cells(worker).values()] for worker in workers]
    print_table(("worker", *cells(workers[0])), rows)


def _work_cells(worker: WorkerView, totals: WorkerTotals | None) -> dict[str, str]:
    return {
        "condition": CONDITIONS[worker.condition],
        "jobs": f"{worker.held} of {worker.capacity}",
        "delivered": f"{totals.delivered:,}" if totals else "-",
        "missed": f"{totals.missed:,}" if totals else "-",
        "last delivered": ago_text(totals.last_delivered_ms) if totals else "-",
        "earned less fees": earned_text(totals) if totals else "-",
    }


def _offer_cells(worker: WorkerView, is_private: bool) -> dict[str, str]:
    hints = get_type_hints(WorkerView, include_extras=True)
    names = ["kinds"] if is_private else ["kinds", "speed", "bond", "home"]
    return {name: text_of(getattr(worker, name), hints[name]) for name in names}


def _training_cells(worker: WorkerView) -> dict[str, str]:
    named = ", ".join(map(format_address, worker.submitters or ())) or "itself"
    return {
        "protection": protection_text(worker.protection),
        "submitters": "anybody" if worker.submitters is None else named,
    }


def _batch_cells(worker: WorkerView) -> dict[str, str]:
    return {
        "machines": str(worker.machines or "-"),
        "cores": str(worker.cores or "-"),
        "batches": batches_text(worker),
        "lowest price": text_of(worker.price_min, Amount) if worker.price_min else "-",
    }


def batches_text(worker: WorkerView) -> str:
    bases, names = worker.batches or NO_BASES, {base.id: base.title for base in worker.models}
    models = [names.get(id, id.hex()[:16]) for id in bases.ids]
    if worker.brought_mib:
        models.append(f"brought up to {worker.brought_mib} MiB")
    return ", ".join((TABLES_ONLY, *(f"{owner}/*" for owner in bases.owners), *models))


def earned_text(totals: WorkerTotals) -> str:
    return ("-" if totals.earned < 0 else "") + text_of(abs(totals.earned), Amount)


def ago_text(moment_ms: Millis | None) -> str:
    if moment_ms is None:
        return "-"
    seconds = max(0, int(time.time() - moment_ms / 1000))
    for unit, unit_s in (("days", 86_400), ("h", 3600), ("min", 60)):
        if seconds >= 2 * unit_s:
            return f"{seconds // unit_s} {unit} ago"
    return f"{seconds} s ago"


def _print_sites(sites: list[dict[str, Any]]) -> None:
    for site in sites:
        fields = {
            "site": site["address"],
            "kinds": plain_text(site["kinds"]),
            "approval": "needed" if site["needs_approval"] else "not needed",
            "last_seen": text_of(site["seen_ms"], Millis) + (" (off)" if site["is_off"] else ""),
        }
        say("")
        emit_fields(fields)
        tables = [
            [name, ", ".join(names) or "not listed"] for name, names in site["tables"].items()
        ]
        print_table(("table", "columns"), tables)
