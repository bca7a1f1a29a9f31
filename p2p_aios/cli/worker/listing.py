"""`aios worker list`: the workers, and what sites offer."""

import shutil
import textwrap
from collections.abc import Sequence
from typing import Annotated, Any, Final

import typer

from compute.contributor.offering import protection_text
from compute.sdk.sites import list_sites
from p2p_aios.cli.shell.display import (
    COLUMN_GAP,
    emit_json,
    plain_text,
    print_table,
    text_of,
)
from p2p_aios.cli.shell.names import named
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.codec import schema
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.api import Workers, WorkerView
from p2p_aios.sdk.client import Client
from p2p_aios.system.terminal import escape, say
from p2p_aios.types.compute import JobKind
from p2p_aios.types.pretrained import NO_BASES, TABLES_ONLY
from p2p_aios.types.work_history import WorkerTotals
from p2p_aios.units import AIOS, Address, Amount, Millis

COLUMNS_MAX: Final = 100
LABEL_COLUMNS_MAX: Final = 24
"""A longer name of a table does not move the other lines to the right."""
OFFER_FIELDS: Final = (
    *("kinds", "batches", "lowest price", "machines"),
    *("submitters", "protection", "bond", "home"),
)


def list_all(
    is_sites: Annotated[
        bool, typer.Option("--sites", help="Only the sites and their tables, also as JSON.")
    ] = False,
) -> None:
    """List all workers with their work, and the sites with their tables and columns.

    What a worker has earned is less its fees, and includes the rewards for the chain's own
    standing work. Below the table, each offer names the workers that make it. Machines, cores and
    the names of models are each worker's own claim. --json has all fields, also a worker's speed
    and its last delivery.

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
    entries = schema.to_json(workers, Workers)
    totals, _ = ask(_count_work)
    for worker, entry in zip(workers, entries, strict=True):
        entry["totals"] = schema.to_json(totals.get(worker.address), WorkerTotals | None)
    emit_json(entries)


def _print_workers(workers: Workers, is_private: bool) -> None:
    totals, gaps = ask(_count_work)
    rows = [
        [str(number), *_work_cells(worker, totals.get(worker.address))]
        for number, worker in enumerate(workers, 1)
    ]
    print_table(("#", "worker", "state", "jobs", "done", "missed", "earned"), rows)
    for gap in gaps:
        say(*textwrap.wrap(gap, COLUMNS_MAX))
    say("")
    _print_wrapped(_group_offers([_describe_offer(worker, is_private) for worker in workers]))


def _work_cells(worker: WorkerView, totals: WorkerTotals | None) -> list[str]:
    jobs = f"{worker.held} of {worker.capacity}"
    cells = [format_address(worker.address), worker.condition.name.lower(), jobs]
    if totals is None:
        return [*cells, "-", "-", "-"]
    earned = f"{totals.earned / AIOS:,.2f} AIOS"
    return [*cells, f"{totals.delivered:,}", f"{totals.missed:,}", earned]


def _describe_offer(worker: WorkerView, is_private: bool) -> dict[str, str]:
    """Put into words the fields of `OFFER_FIELDS` that apply to this worker."""
    offer = {"kinds": plain_text([kind.name.lower() for kind in worker.kinds])}
    if JobKind.BATCH in worker.kinds:
        offer["batches"] = batches_text(worker)
        price = text_of(worker.price_min, Amount) if worker.price_min else "what covers its fees"
        offer["lowest price"] = price
    if worker.machines:
        cores = "1 core" if worker.cores == 1 else f"{worker.cores} cores"
        offer["machines"] = f"{worker.machines}, with {cores}"
    if JobKind.TRAIN in worker.kinds:
        submitters = ", ".join(map(format_address, worker.submitters or ())) or "itself"
        offer["submitters"] = "anybody" if worker.submitters is None else submitters
        offer["protection"] = protection_text(worker.protection)
    if not is_private:
        offer["bond"] = text_of(worker.bond, Amount)
        offer["home"] = format_address(worker.home)
    return offer


def _group_offers(offers: Sequence[dict[str, str]]) -> list[tuple[str, str]]:
    """Say each value once, with the numbers of the workers that have it."""
    lines = []
    for field in OFFER_FIELDS:
        holders: dict[str, list[int]] = {}
        for number, offer in enumerate(offers, 1):
            if field in offer:
                holders.setdefault(offer[field], []).append(number)
        for place, (value, numbers) in enumerate(holders.items()):
            who = "all" if len(numbers) == len(offers) else ", ".join(f"#{n}" for n in numbers)
            lines.append(("" if place else field, f"{value} ({who})"))
    return lines


def _print_wrapped(fields: Sequence[tuple[str, str]]) -> None:
    """Print names and their texts. A long text goes on below its beginning."""
    labels = [escape(name) for name, _ in fields]
    width = min(max(map(len, labels)), LABEL_COLUMNS_MAX) + len(COLUMN_GAP)
    columns = min(shutil.get_terminal_size((COLUMNS_MAX, 0)).columns, COLUMNS_MAX)
    wrapper = textwrap.TextWrapper(
        columns, subsequent_indent=" " * width, break_long_words=False, break_on_hyphens=False
    )
    for label, (_, text) in zip(labels, fields, strict=True):
        say(*wrapper.wrap((label + COLUMN_GAP).ljust(width) + escape(named(text))))


def batches_text(worker: WorkerView) -> str:
    bases, names = worker.batches or NO_BASES, {base.id: base.title for base in worker.models}
    models = [names.get(id, id.hex()[:16]) for id in bases.ids]
    if worker.brought_mib:
        models.append(f"brought up to {worker.brought_mib} MiB")
    return ", ".join((TABLES_ONLY, *(f"{owner}/*" for owner in bases.owners), *models))


def _print_sites(sites: list[dict[str, Any]]) -> None:
    for site in sites:
        seen = text_of(site["seen_ms"], Millis) + (" (off)" if site["is_off"] else "")
        fields = [
            ("site", site["address"]),
            ("kinds", plain_text(site["kinds"])),
            ("approval", "needed" if site["needs_approval"] else "not needed"),
            ("last seen", seen),
        ]
        for name, columns in site["tables"].items():
            fields.append((f"table {name}", ", ".join(columns) or "columns not listed"))
        say("")
        _print_wrapped(fields)
