"""The machines of a worker, as its Ray cluster knows them now. Imports no Ray."""

import json
import socket
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import trio

from compute.cluster.admission import check_admission, find_token
from compute.cluster.environment import CONTRIBUTOR_LABEL
from compute.contributor.enrolment import CLUSTER_FILE
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Unavailable
from p2p_aios.system.children import public_environment, python_command
from p2p_aios.units import Address


@dataclass(frozen=True, slots=True)
class WorkerMachine:
    host: str
    ip: str
    """Empty without Ray."""
    is_on: bool | None
    """None if Ray cannot be asked."""
    cores: int | None = None
    """That it offers."""
    actors: int = 0
    rows: int = 0
    """That it has calculated, also for parts that came too late."""


def read_cluster(folder: Path) -> tuple[str, Path | None] | None:
    """Head and token file of the worker that runs in this folder. None if it has no Ray."""
    try:
        named = json.loads((folder / CLUSTER_FILE).read_bytes())
        return named["address"], Path(named["token_file"]) if named["token_file"] else None
    except OSError, ValueError, LookupError, TypeError:
        return None


def _read_outage(folder: Path) -> Unavailable | None:
    """Why the Ray of the worker in this folder is down, if the worker knows that."""
    try:
        named = json.loads((folder / CLUSTER_FILE).read_bytes())
        return Unavailable(named["code"], named["message"])
    except OSError, ValueError, LookupError, TypeError:
        return None


async def find_machines(folder: Path, worker: Address, threads: int | None) -> list[WorkerMachine]:
    """Of a running worker, without actors and rows. threads: its option, for one without Ray.

    Raises as `check_admission`, and Unavailable: `ray_failed`, `address_gone`.
    """
    cluster = read_cluster(folder)
    if cluster is None:
        return [WorkerMachine(socket.gethostname(), "", True, threads or 1)]
    if (outage := _read_outage(folder)) is not None:
        raise outage
    nodes, name = await ask_head(*cluster), format_address(worker)
    # In the cluster of an operator, the other machines are not this worker's.
    own = [node for node in nodes if node["labels"].get(CONTRIBUTOR_LABEL) == name]
    machines: dict[tuple[str, str], WorkerMachine] = {}
    for node in own or nodes:
        # Each start of Ray on a machine is a node of its own.
        key = node["host"], node["ip"]
        known = machines.get(key)
        if known is None or not known.is_on:
            machines[key] = WorkerMachine(*key, node["is_on"], node["cores"])
        elif node["is_on"]:
            machines[key] = replace(known, cores=known.cores + node["cores"])
    return list(machines.values())


def count_machines(machines: list[WorkerMachine]) -> tuple[int, int]:
    """How many are on, and their cores."""
    cores = [machine.cores or 0 for machine in machines if machine.is_on]
    return len(cores), sum(cores)


async def ask_head(address: str, token_file: Path | None) -> list[dict[str, Any]]:
    """List the nodes of a cluster. Raises as `check_admission`, and Unavailable(`ray_failed`)."""
    asked = await trio.run_process(
        python_command("compute.cluster.node_table", address),
        stdin=find_token(token_file)[0],
        capture_stdout=True,
        capture_stderr=True,
        check=False,
        env=public_environment(),
    )
    if asked.returncode or not (nodes := json.loads(asked.stdout)):
        # It names the cause.
        await trio.to_thread.run_sync(check_admission, address, token_file, abandon_on_cancel=True)  # type: ignore[call-arg]
        raise Unavailable("ray_failed", f"the Ray head at {address} lists no machines")
    return list(nodes)
