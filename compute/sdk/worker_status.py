"""The status of a worker on this machine: from its folder, its Ray cluster and a node.

A source that fails leaves a note, and the others still count.
"""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

import trio

from compute.contributor.owner.api import (
    LOCK,
    BatchActivity,
    RunningPart,
    RunningTraining,
    SiteLog,
    TrainingStore,
    WorkerMachine,
    WorkerStart,
    find_machines,
    listing,
    read_activity,
    read_cluster,
    read_start,
    settle_chain,
)
from p2p_aios.crypto.keys import parse_address
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.compute.confidential.records import CONFIDENTIAL_WORKERS
from p2p_aios.ledger.compute.queries import WorkerView
from p2p_aios.ledger.compute.records import JobStatus
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.earnings import describe_gaps, read_totals
from p2p_aios.system.files import try_lock
from p2p_aios.types.work_history import CountedBlocks, WorkerTotals
from p2p_aios.units import Address, Amount

RAY_S_MAX: Final = 15.0


@dataclass(slots=True)
class WorkerStatus:
    """What could not be found out is None."""

    address: Address
    is_running: bool
    ray: str | None = None
    """host:port of its head."""
    machines: list[WorkerMachine] = field(default_factory=list)
    part: RunningPart | None = None
    is_registered: bool | None = None
    registration: WorkerView | None = None
    balance: Amount | None = None
    totals: WorkerTotals | None = None
    blocks: CountedBlocks | None = None
    notes: list[str] = field(default_factory=list)
    trainings: list[RunningTraining] = field(default_factory=list)
    unpaid: list[Amount] | None = None
    """The payments for its delivered confidential parts that are still open."""


def find_start(folder: Path) -> WorkerStart:
    """Of a worker of 0.13.0, only the address is known. Raises Unavailable(`site_log_unusable`)."""
    return read_start(folder) or WorkerStart(listing.read_beginning(SiteLog(folder))[0])


async def read_status(folder: Path, client: Client) -> WorkerStatus:
    """Raises as `find_start`."""
    start = find_start(folder)
    status = WorkerStatus(parse_address(start.address), _is_running(folder))
    if not status.is_running:
        others = filter(_is_running, sorted(folder.parent.glob("aios1*")))
        status.notes += [f"Another worker runs here: see it with --folder {it}" for it in others]
    else:
        status.trainings = TrainingStore(folder).read_running()
        status.ray, _ = read_cluster(folder) or (None, None)
        with _asking(status, "Ray cannot be asked"), trio.fail_after(RAY_S_MAX):
            status.machines = await find_machines(folder, status.address, start.threads)
    activity = read_activity(folder)
    status.part, status.machines = activity.part, _add_activity(status, activity)
    with _asking(status, "Deliveries and coins are unknown"):
        await _ask_node(status, folder, client)
    return status


def _is_running(folder: Path) -> bool:
    with suppress(FileNotFoundError), (folder / LOCK).open("rb") as lock:
        return not try_lock(lock.fileno(), folder, is_shared=True)
    return False


def _add_activity(status: WorkerStatus, activity: BatchActivity) -> list[WorkerMachine]:
    """Also lists the machines that have calculated rows, and that Ray no longer knows."""
    machines = {(machine.host, machine.ip): machine for machine in status.machines}
    is_on = None if status.is_running and not machines else False
    for active in activity.machines:
        key = active.host, active.ip
        machine = machines.get(key) or WorkerMachine(*key, is_on)
        actors = active.actors if machine.is_on else 0
        machines[key] = replace(machine, actors=actors, rows=active.rows)
    return list(machines.values())


async def _ask_node(status: WorkerStatus, folder: Path, client: Client) -> None:
    chain_id, _ = await client.chain()
    await settle_chain(folder, chain_id, None, None)
    workers = {worker.address: worker for worker in await client.workers()}
    status.is_registered = status.address in workers
    status.registration = workers.get(status.address)
    status.balance = (await client.account(status.address)).balance
    status.unpaid = await _list_unpaid(client, status.address)
    counted = await read_totals(client, status.address)
    status.totals, status.blocks = next(iter(counted.workers), None), counted.blocks
    status.notes += describe_gaps(counted.blocks)


async def _list_unpaid(client: Client, worker: Address) -> list[Amount]:
    own = (await client.prove_state(CONFIDENTIAL_WORKERS.prefix + worker)).value
    jobs = [await client.job(id) for id in CONFIDENTIAL_WORKERS.decode(own).parts] if own else []
    return [job.specification.payment for job in jobs if job.state is JobStatus.DELIVERED]


@contextmanager
def _asking(status: WorkerStatus, failure: str) -> Iterator[None]:
    try:
        yield
    except trio.TooSlowError:
        status.notes.append(f"{failure}: no answer in time.")
    except (Invalid, Unavailable) as fault:
        status.notes.append(f"{failure}: {fault.message} [{fault.code}]")
