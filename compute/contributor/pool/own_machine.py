"""The `PoolMachines` of a worker without Ray."""

import socket
from collections.abc import Callable, Iterable
from concurrent.futures import Future

from compute.contributor.piped_child import PipedChild
from compute.contributor.pool.actor import THREAD_VARIABLES
from compute.contributor.pool.actors import PlacedActor, PoolMachine
from compute.contributor.pool.pipes import PipedCalls
from p2p_aios.units import Cid


class OwnMachine:
    """A job has one actor, with all its threads, so its model is in memory only once."""

    is_ray = False

    def __init__(self, threads: int, module: str) -> None:
        self._threads, self._module = threads, module

    def count_cores(self) -> dict[PoolMachine, int]:
        return {PoolMachine("", socket.gethostname(), ""): self._threads}

    def start(self, _machine: PoolMachine) -> PipedCalls:
        variables = dict.fromkeys(THREAD_VARIABLES, str(self._threads))
        return PipedCalls(PipedChild(self._module, **variables), (self._threads,))

    def call(self, actor: PlacedActor, method: str, *arguments: object) -> Future[bytes]:
        calls: PipedCalls = actor.handle
        return calls.call(method, *arguments)

    def kill(self, actor: PlacedActor) -> None:
        actor.handle.kill()

    def put(self, value: object) -> object:
        return value

    def offer(self, _cids: Iterable[Cid], load: Callable[[Cid], bytes]) -> Callable[[Cid], bytes]:
        return load

    def is_giving_way(self, _may_begin: bool) -> bool:
        return False
