"""Run all processes of a testnet under one supervisor.

Services are grouped in stages. All services start at the same time, and each waits for the
services that it needs. They stop stage by stage, the last stage first. So workers and nodes can
still reach the Ray head while they stop. When `run` returns, all processes have ended.
"""

import os
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

import trio

from p2p_aios.errors import AiosError, Unavailable, require
from p2p_aios.system.disk import bound_log
from testnet.ensemble.forking import start_services
from testnet.ensemble.processes import ProcessId, boot_id, find_processes, read_process, sweep
from testnet.ensemble.service import ORPHAN_GRACE_S, ServiceProcess, ServiceSpec, stop_services
from testnet.ensemble.state import EnsembleState, ServiceState, read_state, write_state
from testnet.folder.layout import Layout, Plan

TEND_S: Final = 1.0
"""Longest time between two looks at the state, and two checks of the logs' sizes."""
STATE_GAP_S: Final = 0.05
"""Changes within this time are written together."""
LEADERS_S: Final = 2.0
"""Time between two searches for sessions of the testnet's processes, while it starts."""
READY_LEADERS_S: Final = 10.0
LEADERS_MAX: Final = 512

Stages = Sequence[Sequence[ServiceSpec]]


class Ensemble:
    """The services of a testnet. Call `run` once; the rest may be read at any time."""

    def __init__(self, layout: Layout, plan: Plan, stages: Stages) -> None:
        self.layout = layout
        self.plan = plan
        self.ready = trio.Event()
        self._waiting_for: tuple[str, ...] = ()
        self._stages = [
            [ServiceProcess(spec, plan.id, self._touch) for spec in stage] for stage in stages
        ]
        self._changed = trio.Event()
        self._leaders: set[ProcessId] = set()
        self._noted_s = -LEADERS_S
        self._failure: AiosError | None = None
        self._started_ms = time.time_ns() // 10**6

    @property
    def services(self) -> tuple[ServiceProcess, ...]:
        return tuple(service for stage in self._stages for service in stage)

    def state(self) -> EnsembleState:
        me = require(read_process(os.getpid()), "a running process is in /proc")
        started = {service.process for service in self.services if service.process is not None}
        leaders = sorted(self._leaders | started, key=lambda leader: leader.started_ticks)
        return EnsembleState(
            supervisor=me.id,
            boot=boot_id(),
            started_ms=self._started_ms,
            ready=self.ready.is_set(),
            waiting_for=self._waiting_for,
            failure=str(self._failure) if self._failure else None,
            services=tuple(_state_of(service) for service in self.services),
            leaders=tuple(leaders),
        )

    def wait_for(self, missing: tuple[str, ...]) -> None:
        """Record what does not work yet."""
        self._waiting_for = missing
        self._touch()

    async def run(self, until_ready: Callable[[], Awaitable[None]]) -> None:
        """Keep all services running until cancelled. `until_ready` returns when they all work.

        Raises the AiosError that `until_ready` raised, and Unavailable(`testnet_folder_gone`).
        """
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._tend, nursery.cancel_scope)
                await self._serve(until_ready)
                nursery.cancel_scope.cancel()
        finally:
            if self.layout.plan_file.exists():
                write_state(self.layout, self.state())
        if self._failure is not None:
            raise self._failure

    async def _serve(self, until_ready: Callable[[], Awaitable[None]]) -> None:
        async with trio.open_nursery() as nursery:
            try:
                await start_services(
                    self.plan.id, self.services, lambda service: nursery.start_soon(service.run)
                )
                await until_ready()
                self.ready.set()
                self._touch()
                await trio.sleep_forever()
            except AiosError as error:
                self._failure = error
            finally:
                with trio.CancelScope(shield=True):
                    await self._stop_all()

    async def _stop_all(self) -> None:
        for stage in reversed(self._stages):
            await stop_services(stage)
        await self.end_leftovers()

    async def end_leftovers(self) -> None:
        """End processes that a killed supervisor or our own services left behind."""
        before = read_state(self.layout)
        leaders = {*(before.leaders if before else ()), *self.state().leaders}
        await sweep(self.plan.id, leaders=leaders, grace_s=ORPHAN_GRACE_S)

    async def _tend(self, scope: trio.CancelScope) -> None:
        written = None
        while self.layout.plan_file.exists():
            self._changed = trio.Event()
            self._note_leaders()
            if (state := self.state()) != written or not self.layout.state_file.exists():
                write_state(self.layout, written := state)
            for service in self.services:
                bound_log(service.spec.log)
            bound_log(self.layout.log("supervisor"))
            await trio.sleep(STATE_GAP_S)
            with trio.move_on_after(TEND_S):
                await self._changed.wait()
        self._failure = Unavailable(
            "testnet_folder_gone", f"{self.layout.root} was removed while the testnet ran"
        )
        scope.cancel()

    def _note_leaders(self) -> None:
        """Remember our sessions: later, the marked process of a session may be dead."""
        now_s = trio.current_time()
        pause_s = READY_LEADERS_S if self.ready.is_set() else LEADERS_S
        if now_s < self._noted_s + pause_s:
            return
        self._noted_s = now_s
        seen = {row.id for row in find_processes(self.plan.id) if row.is_leader}
        newest = sorted(self._leaders | seen, key=lambda leader: leader.started_ticks)
        self._leaders = set(newest[-LEADERS_MAX:])

    def _touch(self) -> None:
        self._changed.set()


def _state_of(service: ServiceProcess) -> ServiceState:
    return ServiceState(
        name=service.spec.name,
        phase=service.phase,
        process=service.process,
        restarts=service.restarts,
        exit_status=service.exit_status,
    )
