"""Contributors that join a running testnet, and leave it again.

They run beside the testnet's own processes. If their program is killed, `aios testnet down` and the
next start of the testnet end them too.
"""

import os
import signal
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, replace
from typing import Any, Final

import trio

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.errors import Invalid, Unavailable, require
from p2p_aios.sdk.client import Client
from p2p_aios.types.compute import RetireWorker
from testnet.ensemble.readiness import REGISTERED, is_warming, require_hope
from testnet.ensemble.roster import worker_service
from testnet.ensemble.service import ServiceProcess, stop_services
from testnet.folder.layout import Layout, Plan, WorkerPlan
from testnet.folder.sites import site_of, write_site

JOIN_S_MAX: Final = 90.0
LEAVE_S_MAX: Final = 20.0
POLL_S: Final = 0.2


@dataclass(frozen=True, slots=True)
class Guest:
    """A contributor that is not part of the testnet's plan."""

    key: KeyPair
    service: ServiceProcess

    @property
    def pid(self) -> int:
        return require(self.service.process, "it has joined").pid

    def kill(self) -> None:
        """End it as a crash would, and keep it down."""
        require(self.service.spec.hold, "a guest can be kept down").touch()
        os.kill(self.pid, signal.SIGKILL)


def make_guest(
    layout: Layout,
    plan: Plan,
    worker: WorkerPlan,
    program: tuple[str, ...] | None = None,
    **changes: Any,
) -> Guest:
    """Configure a contributor whose key is in its folder. It is not started yet.

    program: as for `worker_service`. changes: of the `SiteConfig` of the testnet's own workers.
    """
    write_site(layout, replace(site_of(layout, plan, worker), **changes))
    service = ServiceProcess(worker_service(layout, plan, worker, program), plan.id, lambda: None)
    return Guest(load_keystore(layout.worker(worker.name) / "key.pem", None), service)


@asynccontextmanager
async def joined(client: Client, guests: Sequence[Guest]) -> AsyncIterator[None]:
    """Run these contributors until the end of the block. Then they retire.

    Raises Unavailable: `testnet_failed`, `testnet_slow`.
    """
    services = [guest.service for guest in guests]
    async with trio.open_nursery() as nursery:
        for service in services:
            nursery.start_soon(service.run)
        try:
            await _until_registered(services)
            yield
        finally:
            with trio.CancelScope(shield=True):
                try:
                    with trio.move_on_after(LEAVE_S_MAX):
                        await _retire(client, guests)
                finally:
                    await stop_services(services)


async def _until_registered(services: Sequence[ServiceProcess]) -> None:
    with trio.move_on_after(JOIN_S_MAX) as joining:
        while not all(service.has_said(REGISTERED) for service in services):
            require_hope(services)
            if any(map(is_warming, services)):
                joining.deadline = trio.current_time() + JOIN_S_MAX
            await trio.sleep(POLL_S)
        return
    raise Unavailable("testnet_slow", f"they did not join within {JOIN_S_MAX:.0f} s")


async def _retire(client: Client, guests: Sequence[Guest]) -> None:
    """Otherwise, later tasks would draw contributors that are no longer there."""
    for guest in guests:
        with suppress(Invalid):  # it has not registered
            await client.send_and_wait(guest.key, RetireWorker())
