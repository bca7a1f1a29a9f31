"""Calculates the work of a standalone contributor on a Ray cluster of the same owner.

    python -m compute.contributor.standalone.own_cluster HOST:PORT TOKEN_FILE GPUS SOCKET

This child process is the Ray driver, so the process with the key never imports Ray. The cluster
gets the rows, and its answers are unpickled. So all its machines must belong to the owner.
"""

import pickle
import sys
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from contextlib import asynccontextmanager, closing, suppress
from functools import partial
from itertools import chain, islice
from multiprocessing.connection import Connection
from pathlib import Path
from threading import Lock
from typing import Any, Final, TypeVar

import cloudpickle
import trio

from compute.cluster.environment import is_listening
from compute.cluster.joining import join_cluster
from compute.contributor.cluster_state import ClusterState
from compute.contributor.cluster_state import OwnCluster as OwnCluster
from compute.contributor.piped_child import POLL_S, PipedChild
from p2p_aios.errors import AiosError, Invalid, Unavailable
from p2p_aios.types.gateway import error_of, failure_of

WINDOW_CALLS: Final = 16
"""The most calls of one `map` that are on the cluster at once."""

T = TypeVar("T")


class ClusterRunner:
    """A `WorkRunner`, at which threads take turns. After a failure it starts another driver."""

    def __init__(self, cluster: OwnCluster, device: str) -> None:
        self._cluster, self._gpus = cluster, int(device.startswith("cuda"))
        self._outage: Unavailable | None = None
        self._driver: PipedChild | None = None
        self._turn = Lock()

    def __call__(self, work: Callable[[], T], /) -> T:
        """Raises what `work` raises, as `join_cluster`, and Unavailable(`ray_failed`)."""
        with self._turn:
            result: T = self._run(pickle.dumps(work), [()])[0]
        return result

    def map(self, function: Callable[..., T], *arguments: Iterable[Any]) -> Iterator[T]:
        """As the built-in `map`, also for a closure. Raises as a call."""
        work, calls = cloudpickle.dumps(function), zip(*arguments, strict=False)
        for first in calls:
            with self._turn:
                results = self._run(work, chain([first], islice(calls, WINDOW_CALLS - 1)))
            yield from results

    def follow(self, cluster: OwnCluster, outage: Unavailable | None) -> None:
        """Use this cluster from now on. During an outage, all calls raise its cause."""
        self._cluster, self._outage = cluster, outage
        if outage is not None:
            self.close()

    def _run(self, work: bytes, calls: Iterable[tuple[Any, ...]]) -> list[Any]:
        try:
            driver = self.connect()
            try:
                for message in chain([work], map(pickle.dumps, calls), [b""]):
                    driver.pipe.send_bytes(message)
            except BaseException:
                self.close()  # The driver would take the next work for the rest of this one.
                raise
            return _receive(driver)
        except (OSError, EOFError, Unavailable) as error:
            # Ray ends the work of a driver that is gone.
            self.close()
            if isinstance(error, Unavailable):
                raise
            if (outage := self._outage) is not None:
                raise _failed(outage.message) from None
            if not is_listening(address := self._cluster.address):
                raise _failed(f"its head at {address} has stopped") from None
            raise _failed("its driver has ended, as it does when Ray restarts") from None

    def connect(self) -> PipedChild:
        if (outage := self._outage) is not None:
            raise _failed(outage.message)
        if (driver := self._driver) is None:
            address, token_file = self._cluster.address, self._cluster.token_file or ""
            driver = self._driver = PipedChild(__name__, address, token_file, self._gpus)
            try:
                _receive(driver)
            except Invalid as fault:
                self.close()
                raise _failed(fault) from None  # no submitter is told about this
        return driver

    def close(self) -> None:
        driver, self._driver = self._driver, None
        if driver is not None:
            driver.kill()


@asynccontextmanager
async def open_runner(state: ClusterState, device: str) -> AsyncIterator[ClusterRunner]:
    """Wait until the cluster works. Other tasks or programs may keep it busy for long.

    Raises Unavailable: `head_unreachable`, `ray_token_missing`, `ray_failed`.
    """
    with closing(ClusterRunner(state.cluster, device)) as runner:
        state.add_follower(runner.follow)
        # A first piece of work shows that the cluster can run AIOS, and loads its modules.
        await trio.to_thread.run_sync(
            runner,
            _warm_up,
            abandon_on_cancel=True,  # type: ignore[call-arg]  # trio-typing's stubs lag behind
        )
        yield runner


def _receive(driver: PipedChild) -> list[Any]:
    return list(map(unpack_answer, pickle.loads(driver.receive())))


def unpack_answer(answer: bytes) -> Any:
    result, failure, details = pickle.loads(answer)
    if failure is not None:
        error = error_of(failure)
        error.details.update(details)
        raise error
    return result


def _failed(cause: Exception | str) -> Unavailable:
    return Unavailable("ray_failed", f"your Ray cluster has failed: {cause}")


def _warm_up() -> None:
    import compute.jobs  # noqa: F401


def _answer(work: Callable[[], object]) -> bytes:
    """Errors travel as data, because Ray wraps exceptions in its own."""
    try:
        return pickle.dumps((work(), None, {}))
    except AiosError as error:
        return _refuse(error)


def _refuse(error: AiosError) -> bytes:
    return pickle.dumps((None, failure_of(0, error), error.details))


def calculate_packed(order: bytes, arguments: bytes) -> bytes:
    return _answer(partial(pickle.loads(order), *pickle.loads(arguments)))


def main(address: str, token_file: str, gpus: str, socket: str) -> None:
    """Pass work to the cluster, until the contributor has ended."""
    pipe = Connection(int(socket))
    token = Path(token_file) if token_file else None
    with suppress(EOFError, OSError):
        pipe.send([_answer(lambda: join_cluster(address, token))])
        order = pipe.recv_bytes()
        import ray

        calculate = ray.remote(num_gpus=int(gpus), max_retries=0)(calculate_packed)
        while True:
            work = ray.put(order)
            results = [calculate.remote(work, call) for call in iter(pipe.recv_bytes, b"")]
            while ray.wait(results, num_returns=len(results), timeout=POLL_S)[1]:
                if pipe.poll():
                    return
            try:
                pipe.send(ray.get(results))
            except ray.exceptions.RayError as error:
                pipe.send([_refuse(_failed(error))])
            order = pipe.recv_bytes()


if __name__ == "__main__":
    main(*sys.argv[1:])
