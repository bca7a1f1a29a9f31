"""Wait until a testnet works: nodes finalize, gateways are ready, and workers have joined."""

import logging
import time
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

import trio

from compute.contributor.offering import WARMED, WARMING
from p2p_aios.errors import AiosError, Unavailable
from p2p_aios.system.terminal import join_lines
from p2p_aios.types.views import GatewayState
from p2p_aios.units import Address
from testnet.ensemble.ensemble import Ensemble
from testnet.ensemble.logs import tail
from testnet.ensemble.service import ServiceProcess
from testnet.ensemble.state import WARM_UP_OF

if TYPE_CHECKING:
    from p2p_aios.sdk.client import Client
    from testnet.health.status import Clients

POLL_S: Final = 0.2
RESTARTS_MAX: Final = 3
"""If a child process ends more often than this, starting the testnet has failed."""
REGISTERED: Final = '"event": "registered"'
"""What `aios worker join --json` prints when the cluster and the chain know the worker."""
LOG_LINES: Final = 12
"""How many lines of the child's log the error message shows."""
LOG = logging.getLogger("aios.testnet")


async def until_ready(ensemble: Ensemble) -> None:
    """Wait. Raises Unavailable(`testnet_failed`) with the log of a child that ends repeatedly."""
    # Imported here, so that the services start first.
    from testnet.health.status import open_clients

    begun_s = time.monotonic()
    told: tuple[str, ...] = ()
    async with open_clients(ensemble.plan) as clients:
        while missing := await _missing(ensemble, clients):
            require_hope(ensemble.services)
            if missing != told:
                LOG.info("%.1f s: waiting for %s", time.monotonic() - begun_s, ", ".join(missing))
                ensemble.wait_for(missing)
                told = missing
            await trio.sleep(POLL_S)
    ensemble.wait_for(())
    LOG.info("ready after %.1f s", time.monotonic() - begun_s)


async def _missing(ensemble: Ensemble, clients: "Clients") -> tuple[str, ...]:
    """What does not work yet."""
    from testnet.health.status import ask_all

    plan = ensemble.plan
    missing: list[str] = []
    for name, status in (await ask_all(clients)).items():
        if status is None or status.height < 1:
            missing.append(name)
        elif status.gateway in (GatewayState.STARTING, GatewayState.DOWN):
            missing.append(f"gateway of {name}")
        elif plan.batches and await _owes_bases(
            clients[name], status.validator, ensemble.layout.node(name)
        ):
            missing.append(f"pretrained models of {name}")
        elif plan.batches is not None and await _owes_engines(clients[name], status.validator):
            missing.append(f"engines of {name}")
    workers = {worker.name for worker in plan.workers}
    # Do not ask the chain: it lists workers of an earlier run that have not started again yet.
    missing += [
        WARM_UP_OF + service.spec.name if is_warming(service) else service.spec.name
        for service in ensemble.services
        if service.spec.name in workers and not service.has_said(REGISTERED)
    ]
    return tuple(missing)


def is_warming(worker: ServiceProcess) -> bool:
    """Tell whether a worker warms up, for which it has a time limit of its own."""
    return worker.has_said(WARMING) and not worker.has_said(WARMED)


async def _owes_bases(client: "Client", validator: Address | None, folder: Path) -> bool:
    """Until a validator has told the chain its bases, it audits no batch of them."""
    from p2p_aios.ledger.learning.bases import list_bases
    from p2p_aios.ledger.query import NoParameters
    from p2p_aios.node.config import load_config

    with suppress(AiosError):
        members = await client.read(list_bases, NoParameters())
        silent = [it.validator for it in members if not (it.bases.ids or it.bases.owners)]
        compute = load_config(folder / "config.toml").compute if validator in silent else None
        return bool(compute and compute.bases)
    return True


async def _owes_engines(client: "Client", validator: Address | None) -> bool:
    """Whether the validator has yet to list its engines, without which nobody can order a job."""
    from p2p_aios.ledger.learning.bases import list_bases
    from p2p_aios.ledger.query import NoParameters
    from p2p_aios.sdk.adoption import active_versions, read_chapters

    with suppress(AiosError):
        versions = active_versions(await read_chapters(client))
        if versions.get("compute", 0) < 5 or versions.get("learning", 0) < 2:
            return False
        members = await client.read(list_bases, NoParameters())
        return any(member.validator == validator and not member.engines for member in members)
    return True


def require_hope(services: Iterable[ServiceProcess]) -> None:
    """Raises Unavailable(`testnet_failed`) if a service ends again and again."""
    for service in services:
        if service.restarts > RESTARTS_MAX:
            raise Unavailable(
                "testnet_failed",
                join_lines(
                    f"{service.spec.name} ends again and again (status {service.exit_status}); "
                    f"last lines of {service.spec.log}:",
                    *tail(service.spec.log, LOG_LINES),
                ),
            )
