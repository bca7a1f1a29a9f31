"""Spreads a validator's calculations over the machines that its operator trusts for that.

These are its own, the head, and those of `aios worker attach`: never a contributor's. Only results
count from the other machines. If one refuses, fails or is slow, the validator's own decides.
The actors reserve no cores, because a verdict has a deadline. Idle ones end, since only the end
of a process frees its libraries and kernels.
"""

import asyncio
import logging
import math
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

import ray
from ray.util.scheduling_strategies import NodeAffinitySchedulingStrategy

from compute.cluster.computing import COMPUTED_AT_ONCE, ComputingActor, open_result
from compute.cluster.environment import CONTRIBUTOR_LABEL, ROLE_LABEL, machine_address
from p2p_aios import __version__
from p2p_aios.errors import AiosError, Unavailable
from p2p_aios.system.idle import idle_s
from p2p_aios.types.gateway import FURTHER_PLACES_MAX, Answered

TRUSTED_ROLES: Final = ("head", "owner")
MACHINE_ACTORS_MAX: Final = 8
SILENCE_S: Final = 5.0
"""An actor that calculates is asked this often whether it is there, and has as long to answer."""
PATIENCE_SHARE: Final = 1 / 3
"""After this share of a call's time, the validator's own machine begins too."""
REST_S: Final = 60.0
"""A machine gets no work for so long after the validator's own has had to step in."""
_FAULTS: Final = (AiosError, TimeoutError, ray.exceptions.RayError)
_ACTOR: Final[Any] = ray.remote(ComputingActor)
"""It is made once, because a driver and its head keep each such class until the driver ends."""

log = logging.getLogger(__name__)


@dataclass(slots=True)
class _JudgingMachine:
    name: str
    idle: list[Any] = field(default_factory=list)
    """Actors. The one that has worked last, and so has its models loaded, is at the end."""
    places: int = 0
    """How many actors have started, busy or not."""
    used_s: float = 0.0
    rests_until_s: float = 0.0
    unloads_s: float = math.inf
    """When its actors are replaced."""


class JudgePool:
    """Lives in one asyncio loop."""

    def __init__(self, node_id: str, warm_ups: Iterable[Callable[[], None]]) -> None:
        self._node_id, self._warm_ups = node_id, tuple(warm_ups)
        self._own: Any = None
        """The actor on the validator's own machine. None while nothing needs it."""
        self._own_ends_s = 0.0
        self._own_calls = 0
        self._own_used_s = 0.0
        self._others: dict[str, _JudgingMachine] = {}
        self._tasks: set[asyncio.Task[Any]] = set()
        self._stepping_in = asyncio.Semaphore(COMPUTED_AT_ONCE - 2)
        self._warm_own()

    @property
    def further_places(self) -> int:
        return min(FURTHER_PLACES_MAX, sum(machine.places for machine in self._usable()))

    def follow(self, nodes: Iterable[Mapping[str, Any]]) -> None:
        """nodes: all of the cluster, as `ray.nodes` gives them."""
        trusted = {node["NodeID"]: node for node in nodes if node["Alive"] and _is_trusted(node)}
        self._others = {id: machine for id, machine in self._others.items() if id in trusted}
        self._unload_idle()
        for id in trusted.keys() - self._others.keys() - {self._node_id}:
            name = machine_address(trusted[id]["NodeManagerAddress"], trusted[id]["NodeName"])
            self._others[id] = machine = _JudgingMachine(name)
            for _ in range(min(MACHINE_ACTORS_MAX, int(trusted[id]["Resources"].get("CPU", 0)))):
                self._keep(asyncio.create_task(self._add_actor(machine, id)))

    async def compute(self, order: bytes, inputs: Sequence[Any], timeout_s: float) -> Answered[Any]:
        """Raises as `compute_here`. timeout_s: after which the caller cancels this."""
        if (machine := self._choose()) is None:
            return await self.compute_here(order, inputs)
        machine.used_s = time.monotonic()
        machine.unloads_s = machine.used_s + idle_s()
        there = asyncio.create_task(_compute_there(machine, machine.idle.pop(), order, inputs))
        self._keep(there)
        await asyncio.wait([there], timeout=timeout_s * PATIENCE_SHARE)
        if there.done() and (answered := there.result()):
            return answered
        here = asyncio.create_task(self._step_in(machine, order, inputs))
        try:
            await asyncio.wait([there, here], return_when=asyncio.FIRST_COMPLETED)
            if there.done() and (answered := there.result()):
                return answered
            return await here
        finally:
            here.cancel()

    async def compute_here(self, order: bytes, inputs: Sequence[Any]) -> Answered[Any]:
        """Raises what the work raises, and Unavailable(`panel_gone`)."""
        self._own_calls += 1
        self._own_used_s = time.monotonic()
        try:
            return open_result(await self._wake_own().compute.remote(order, *inputs))
        except ray.exceptions.RayError as error:
            why = f"the computing process died: {type(error).__name__}"
            raise Unavailable("panel_gone", why) from None
        finally:
            self._own_calls -= 1
            self._own_ends_s = time.monotonic() + idle_s()

    def renew_own(self) -> None:
        """Drop what the validator's own actor has loaded, unless it is busy."""
        if self._end_own():
            self._warm_own()

    def _warm_own(self) -> None:
        for warm_up in self._warm_ups:
            self._wake_own().warm_up.remote(warm_up)

    def _wake_own(self) -> Any:
        if self._own is None:
            self._own, self._own_ends_s = _start_actor(self._node_id), time.monotonic() + idle_s()
        return self._own

    def _end_own(self) -> bool:
        if self._own is None or self._own_calls:
            return False
        ray.kill(self._own)
        self._own = None
        return True

    def _unload_idle(self) -> None:
        """Another machine is forgotten here, so that `follow` gives it new actors."""
        now_s = time.monotonic()
        if now_s >= self._own_ends_s:
            self._end_own()
        for id, machine in list(self._others.items()):
            is_free = len(machine.idle) == machine.places and machine.rests_until_s <= now_s
            if now_s >= machine.unloads_s and is_free:
                del self._others[id]
                for actor in machine.idle:
                    ray.kill(actor)

    def _choose(self) -> _JudgingMachine | None:
        """The free machine whose last work is longest ago. None is the validator's own."""
        free = (machine for machine in self._usable() if machine.idle)
        machine = min(free, key=lambda machine: machine.used_s, default=None)
        if machine and not self._own_calls and self._own_used_s <= machine.used_s:
            return None
        return machine

    def _usable(self) -> list[_JudgingMachine]:
        now_s = time.monotonic()
        return [machine for machine in self._others.values() if machine.rests_until_s <= now_s]

    async def _step_in(
        self, machine: _JudgingMachine, order: bytes, inputs: Sequence[Any]
    ) -> Answered[Any]:
        """Two threads stay free for the calls that have this machine's places."""
        async with self._stepping_in:
            answered = await self.compute_here(order, inputs)
        log.warning("%s gave no result, and gets no work for %d s", machine.name, REST_S)
        machine.rests_until_s = time.monotonic() + REST_S
        return answered

    async def _add_actor(self, machine: _JudgingMachine, node_id: str) -> None:
        actor = _start_actor(node_id)
        try:
            if (version := await actor.version.remote()) != __version__:
                log.warning("%s does not judge: it has AIOS %s", machine.name, version)
                return
            for warm_up in self._warm_ups:
                await actor.warm_up.remote(warm_up)
        except ray.exceptions.RayError as error:
            log.warning("%s does not judge: %s", machine.name, error)
            return
        machine.idle.insert(0, actor)
        machine.places += 1
        log.info("%s audits and judges; its actors: %d", machine.name, machine.places)

    def _keep(self, task: asyncio.Task[Any]) -> None:
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)


async def _compute_there(
    machine: _JudgingMachine, actor: Any, order: bytes, inputs: Sequence[Any]
) -> Answered[Any] | None:
    """Ray itself needs much longer to notice that a machine is off."""
    result = asyncio.wrap_future(actor.compute.remote(order, *inputs).future())
    result.add_done_callback(lambda _: machine.idle.append(actor))
    try:
        while not (await asyncio.wait([result], timeout=SILENCE_S))[0]:
            await asyncio.wait_for(actor.version.remote(), SILENCE_S)
        return open_result(result.result())
    except _FAULTS as fault:
        log.info("%s: %s", machine.name, str(fault) or "it does not answer")
        return None


def _is_trusted(node: Mapping[str, Any]) -> bool:
    labels = node["Labels"]
    return labels.get(ROLE_LABEL) in TRUSTED_ROLES and CONTRIBUTOR_LABEL not in labels


def _start_actor(node_id: str) -> Any:
    remote = _ACTOR.options(
        num_cpus=0,
        max_restarts=-1,
        max_task_retries=0,
        max_concurrency=COMPUTED_AT_ONCE,
        scheduling_strategy=NodeAffinitySchedulingStrategy(node_id, soft=False),
    )
    return remote.remote()
