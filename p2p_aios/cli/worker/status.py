"""`aios worker status`: the worker on this machine, its machines, its work and its coins."""

import time
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import trio

from compute.contributor.owner.api import WorkerStart, count_machines
from p2p_aios.cli.shell.arguments import JsonOption, unlock
from p2p_aios.cli.shell.display import emit_fields, emit_json, print_table, text_of
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.session import change_session, current
from p2p_aios.cli.worker.listing import batches_text
from p2p_aios.cli.worker.studies import SiteFolder
from p2p_aios.codec import schema
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.system.terminal import say
from p2p_aios.types.compute import JobKind, WorkerCondition
from p2p_aios.types.work_history import WorkerTotals
from p2p_aios.units import Amount, Millis

if TYPE_CHECKING:
    from compute.sdk.worker_status import WorkerStatus

CONDITIONS: Final = {
    WorkerCondition.READY: "ready",
    WorkerCondition.MISSED: "just missed",
    WorkerCondition.SILENT: "off (silent)",
    WorkerCondition.STOPPED: "off (stopped)",
}
_STATES: Final = {True: "on", False: "off", None: "unknown"}


@spread
def status(site: SiteFolder, _json: JsonOption = False) -> None:
    """Show the worker on this machine: its machines, what it runs, and what it has earned.

    It also answers while the worker, its Ray or its node is down. Only a private network needs the
    passphrase of the key.

    \b
    aios worker status
    """
    from compute.sdk.worker_status import find_start, read_status

    site = site.or_default()
    folder = _find_folder(site)
    _use_node(find_start(folder))
    current().signers.append(lambda: unlock(site.key, None))

    async def read() -> "WorkerStatus":
        async with current().client(tries=1) as client:
            return await read_status(folder, client)

    found = trio.run(read)
    if current().is_json:
        emit_json(_to_json(found))
    else:
        _print(found)


def _find_folder(site: SiteFolder) -> Path:
    try:
        return site.find()
    except Invalid:
        if site.folder:
            raise
    others = " or ".join(map(str, sorted(current().home.glob("workers/aios1*"))[:3]))
    advice = f"try --folder {others}" if others else "`aios worker join` starts one"
    raise Invalid(
        "site_folder_missing",
        f"no worker has run here with this key; {advice}. `aios worker list` shows all workers of "
        "the network, also a testnet's own, with what they have delivered and earned",
    )


def _use_node(start: WorkerStart) -> None:
    """Ask the worker's own node, unless the user names one."""
    session = current()
    if start.ca_file and not session.ca_file:
        change_session(ca_file=Path(start.ca_file))
    if start.url and not session.is_rpc_named and start.url not in session.urls:
        change_session(rpc=start.url, token=None, is_rpc_named=True)


def _to_json(found: "WorkerStatus") -> dict[str, Any]:
    return {
        "address": format_address(found.address),
        "is_running": found.is_running,
        "ray": found.ray,
        "machines": [asdict(machine) for machine in found.machines],
        "cores": count_machines(found.machines)[1],
        "part": found.part and schema.to_json(found.part),
        "trainings": [schema.to_json(training) for training in found.trainings],
        "is_registered": found.is_registered,
        "registration": found.registration and schema.to_json(found.registration),
        "balance": None if found.balance is None else str(found.balance),
        "earned": found.totals and str(found.totals.earned),
        "unpaid_parts": None if found.unpaid is None else len(found.unpaid),
        "unpaid": None if found.unpaid is None else str(sum(found.unpaid)),
        "totals": found.totals and schema.to_json(found.totals),
        "blocks": found.blocks and schema.to_json(found.blocks),
        "notes": found.notes,
    }


def _print(found: "WorkerStatus") -> None:
    fields = _describe_worker(found) | (_describe_totals(found.totals) if found.totals else {})
    if found.unpaid:
        parts = f"{len(found.unpaid)} confidential {'part' if len(found.unpaid) == 1 else 'parts'}"
        fields["not paid yet"] = f"{text_of(sum(found.unpaid), Amount)} for {parts}"
    if found.balance is not None:
        fields["balance"] = text_of(found.balance, Amount)
    if found.registration is not None:
        fields["bond"] = text_of(found.registration.bond, Amount)
    emit_fields(fields)
    if found.machines:
        say("")
        rows = [
            [
                machine.host,
                machine.ip or "-",
                _STATES[machine.is_on],
                *(text_of(count, int) for count in (machine.cores, machine.actors, machine.rows)),
            ]
            for machine in found.machines
        ]
        print_table(("machine", "address", "state", "cores", "actors", "rows"), rows)
    if found.trainings:
        say("")
        rows = [
            [
                running.training.hex()[:16],
                f"{running.part + 1} of {running.parts}",
                running.host,
                str(running.threads),
                ago_text(running.begun_ms),
            ]
            for running in found.trainings
        ]
        print_table(("training", "part", "machine", "threads", "begun"), rows)
    if found.notes:
        say("", *found.notes)


def _describe_worker(found: "WorkerStatus") -> dict[str, str]:
    fields = {
        "worker": format_address(found.address),
        "process": "running" if found.is_running else "not running; `aios worker join` starts it",
        "on the chain": "unknown" if found.is_registered is None else "not registered as a worker",
    }
    if (listed := found.registration) is not None:
        condition = CONDITIONS[listed.condition]
        fields["on the chain"] = (
            f"{condition}, with {listed.held} of {listed.capacity} places taken"
        )
        if JobKind.BATCH in listed.kinds:
            fields["models"] = batches_text(listed)
        if listed.engines:
            fields["engines"] = ", ".join(engine.title for engine in listed.engines)
            price = listed.price_min
            fields["lowest price"] = text_of(price, Amount) if price else "its fees"
    if found.is_running:
        fields["Ray"] = found.ray or "not used"
        machines, cores = count_machines(found.machines)
        if machines:
            fields |= {"machines": str(machines), "cores": str(cores)}
        fields["runs now"] = "the trainings below" if found.trainings else "no part of a job"
        if listed and listed.held and not found.trainings:
            fields["runs now"] += "; its places hold other work, or parts in transfer or audit"
    if (part := found.part) is not None:
        what = f"{part.rows:,} rows with {part.model.partition('@')[0] or 'a model without a name'}"
        fields["runs now"] = f"part {part.number}: {what}, begun {ago_text(part.begun_ms)}"
    return fields


def _describe_totals(totals: WorkerTotals) -> dict[str, str]:
    last_miss = f", last {ago_text(totals.last_missed_ms)}" if totals.missed else ""
    rows = f" ({totals.rows:,} rows of batches)" if totals.rows else ""
    fields = {
        "jobs delivered": f"{totals.delivered:,}{rows}",
        "jobs missed": f"{totals.missed:,}{last_miss}",
        **({"learning rounds": f"{totals.rounds:,}"} if totals.rounds else {}),
        "last delivered": ago_text(totals.last_delivered_ms),
        "standing work": f"{totals.standing_delivered:,} done, {totals.standing_missed:,} missed",
        "pay": text_of(totals.pay, Amount),
        "rewards": text_of(totals.rewards, Amount),
        "fees": text_of(totals.fees, Amount),
        "earned less fees": earned_text(totals),
    }
    if totals.bond_lost:
        fields["bond lost"] = text_of(totals.bond_lost, Amount)
    if totals.round_bonds:
        fields["bonds of rounds"] = f"{text_of(totals.round_bonds, Amount)}, locked or lost"
    return fields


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
