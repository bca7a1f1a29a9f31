"""Shares the rows of a part among long-lived actors on the owner's Ray cluster.

Actors reserve no CPU: while idle, they would keep trainings and studies off the cluster.
"""

import os
import pickle
from collections.abc import Callable, Sequence
from functools import cached_property
from typing import Any, Final, TypeVar

from threadpoolctl import threadpool_limits

from compute.cluster.joining import join_cluster
from compute.contributor.batches.process import THREAD_VARIABLES
from compute.contributor.standalone.own_cluster import OwnCluster, calculate_packed, unpack_answer
from p2p_aios.errors import Unavailable

PIECES_PER_ACTOR: Final = 2
"""So that a faster machine can take more of a part."""
TRIES_MAX: Final = 3
"""Of one piece. Its rows may be what ends the actors."""

T = TypeVar("T")
_Core = tuple[int, str]
"""The number of a CPU, and the id of its machine."""


class RowActor:
    """Has one thread. The model stays loaded in its process."""

    def __init__(self) -> None:
        os.environ.update(dict.fromkeys(THREAD_VARIABLES, "1"))
        threadpool_limits(1)

    def answer(self, work: bytes, arguments: bytes) -> bytes:
        return calculate_packed(work, arguments)


class RowActors:
    """One actor for each CPU that the cluster has now. A dead one is replaced."""

    def __init__(self, cluster: OwnCluster, actors_max: int | None) -> None:
        self._cluster, self._actors_max = cluster, actors_max
        self._actors: dict[_Core, Any] = {}

    def share(self, work: Callable[[Sequence[bytes]], list[T]], rows: Sequence[bytes]) -> list[T]:
        """As `work(rows)`. Also raises as `join_cluster`, and Unavailable(`ray_failed`)."""
        ray, idle = self._ray, self._find_cores()
        order, size = ray.put(pickle.dumps(work)), -(-len(rows) // (PIECES_PER_ACTOR * len(idle)))
        waiting = [(start, 1) for start in range(0, len(rows), size)]
        running: dict[Any, tuple[_Core, int, int]] = {}
        answered: dict[int, list[T]] = {}
        while waiting or running:
            while waiting and idle:
                core, (start, tries) = idle.pop(0), waiting.pop()
                piece = pickle.dumps((rows[start : start + size],))
                running[self._actor_on(core).answer.remote(order, piece)] = core, start, tries
            (done,), _ = ray.wait(list(running))
            core, start, tries = running.pop(done)
            idle.append(core)
            try:
                answered[start] = unpack_answer(ray.get(done))
            except ray.exceptions.RayError as error:
                ray.kill(self._actors.pop(core))
                if tries == TRIES_MAX:
                    raise Unavailable("ray_failed", f"your actors keep failing: {error}") from None
                waiting.append((start, tries + 1))
        return [result for start in sorted(answered) for result in answered[start]]

    @cached_property
    def _ray(self) -> Any:
        join_cluster(self._cluster.address, self._cluster.token_file)
        import ray

        return ray

    def _find_cores(self) -> list[_Core]:
        alive = (node for node in self._ray.nodes() if node["Alive"])
        cpus = {node["NodeID"]: int(node["Resources"].get("CPU", 0)) for node in alive}
        cores = sorted((cpu, id) for id in cpus for cpu in range(cpus[id]))[: self._actors_max]
        if not cores:
            raise Unavailable("ray_failed", f"no machine of {self._cluster.address} offers a CPU")
        for gone in self._actors.keys() - cores:
            self._ray.kill(self._actors.pop(gone))
        return cores

    def _actor_on(self, core: _Core) -> Any:
        from ray.util.scheduling_strategies import NodeAffinitySchedulingStrategy

        if core not in self._actors:
            place = NodeAffinitySchedulingStrategy(core[1], soft=True)
            remote = self._ray.remote(num_cpus=0, scheduling_strategy=place)
            self._actors[core] = remote(RowActor).remote()
        return self._actors[core]
