"""The `PoolMachines` of a Ray cluster, for its driver.

An actor in Ray holds its cores for life, so idle ones would keep all other work off the cluster.
Therefore ours hold none. A call that reserves a core goes through an ordinary task.
"""

import os
import time
from collections import Counter
from collections.abc import Callable, Iterable
from concurrent.futures import Future
from contextlib import suppress
from threading import Lock
from typing import Any, Final, cast

import ray
from ray.util.scheduling_strategies import NodeAffinitySchedulingStrategy

from compute.cluster.environment import CONTRIBUTOR_LABEL, machine_address
from compute.contributor.pool.actor import WorkActor, reserve_core
from compute.contributor.pool.actors import PlacedActor, PoolMachine
from p2p_aios.units import Cid

GIVE_WAY_EVERY_S: Final = 15.0
GIVE_WAY_S: Final = 1.5
"""Ray tries to place a waiting placement group at least once a second."""

_ACTOR: Final[Any] = ray.remote(num_cpus=0, max_concurrency=2)(WorkActor)
_TASK: Final[Any] = ray.remote(num_cpus=1, max_retries=0)(reserve_core)


class RayMachines:
    is_ray = True

    def __init__(self, cores_max: int | None, contributor: str | None) -> None:
        """contributor: use only the machine with this label."""
        self._cores_max, self._contributor = cores_max, contributor
        self._looked_s, self._is_awaited = time.monotonic(), False
        self._offering = Lock()
        self._blobs: dict[Cid, Any] = {}

    def count_cores(self) -> dict[PoolMachine, int]:
        """Take the first core of each machine, then the second, and so on."""
        nodes = {}
        with suppress(ray.exceptions.RayError, RuntimeError):
            nodes = {node["NodeID"]: node for node in ray.nodes() if node["Alive"]}
        if ray.get_runtime_context().get_node_id() not in nodes:
            os._exit(1)  # At a normal exit, Ray would wait for the lost cluster.
        cores = sorted(
            (number, _machine_of(node))
            for node in nodes.values()
            if self._contributor in (None, node["Labels"].get(CONTRIBUTOR_LABEL))
            for number in range(int(node["Resources"].get("CPU", 0)))
        )
        return Counter(machine for _, machine in cores[: self._cores_max])

    def start(self, machine: PoolMachine) -> object:
        return _place(_ACTOR, machine).remote(1)

    def call(self, actor: PlacedActor, method: str, *arguments: object) -> Future[bytes]:
        if method == "run" and actor.has_core:
            wrapped = [(value,) for value in arguments]
            answer = _place(_TASK, actor.machine).remote(actor.handle, *wrapped)
        else:
            answer = getattr(actor.handle, method).remote(*arguments)
        return cast(Future[bytes], answer.future())

    def kill(self, actor: PlacedActor) -> None:
        ray.kill(actor.handle)

    def put(self, value: object) -> object:
        return ray.put(value)

    def offer(self, cids: Iterable[Cid], load: Callable[[Cid], bytes]) -> Callable[[Cid], bytes]:
        with self._offering:  # The trials of a search all need the same rows at once.
            self._blobs = blobs = {cid: self._blobs.get(cid) or ray.put(load(cid)) for cid in cids}
        return lambda cid: bytes(ray.get(blobs[cid]))

    def is_giving_way(self, may_begin: bool) -> bool:
        if may_begin and time.monotonic() >= self._looked_s + GIVE_WAY_EVERY_S:
            with suppress(ray.exceptions.RayError, RuntimeError):  # `count_cores` finds the cause.
                states = {group["state"] for group in ray.util.placement_group_table().values()}
                self._is_awaited = bool(states & {"PENDING", "RESCHEDULING"})
            self._looked_s = time.monotonic()
        return self._is_awaited and time.monotonic() < self._looked_s + GIVE_WAY_S


def _machine_of(node: dict[str, Any]) -> PoolMachine:
    address = machine_address(node["NodeManagerAddress"], node["NodeName"])
    return PoolMachine(node["NodeID"], node["NodeManagerHostname"], address)


def _place(remote: Any, machine: PoolMachine) -> Any:
    return remote.options(scheduling_strategy=NodeAffinitySchedulingStrategy(machine.id, False))
