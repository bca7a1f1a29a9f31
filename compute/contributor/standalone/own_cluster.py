"""Calculates the work of a standalone contributor on a Ray cluster of the same owner.

    python -m compute.contributor.standalone.own_cluster HOST:PORT TOKEN_FILE GPUS SOCKET

This child process is the Ray driver, so the process with the key never imports Ray. The cluster
gets the rows, and its answers are unpickled. So all its machines must belong to the owner.
"""

import pickle
import subprocess
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from multiprocessing.connection import Connection
from pathlib import Path
from socket import socketpair
from typing import Any, Final, TypeVar

import trio

from compute.cluster.joining import join_cluster
from compute.models.overtime import check_overtime
from p2p_aios.errors import AiosError, Invalid, Unavailable
from p2p_aios.system.children import public_environment, python_command
from p2p_aios.types.gateway import error_of, failure_of

POLL_S: Final = 0.2
JOINING_S_MAX: Final = 90.0

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class OwnCluster:
    """A Ray cluster to which this machine belongs."""

    address: str
    """host:port of its head."""
    token_file: Path


class ClusterRunner:
    """A `WorkRunner` for one thread at a time. After a failure it starts another driver."""

    def __init__(self, cluster: OwnCluster, device: str) -> None:
        self._arguments = (cluster.address, cluster.token_file, int(device.startswith("cuda")))
        self._driver: tuple[subprocess.Popen[bytes], Connection] | None = None

    def __call__(self, work: Callable[[], T], /) -> T:
        """Raises what `work` raises, as `join_cluster`, and Unavailable(`ray_failed`)."""
        try:
            pipe = self.connect()
            pipe.send_bytes(pickle.dumps(work))
            result: T = _receive(pipe)
        except (OSError, EOFError, Unavailable) as error:
            # Ray ends the work of a driver that is gone.
            self.close()
            raise error if isinstance(error, Unavailable) else _failed(error) from None
        return result

    def connect(self) -> Connection:
        if self._driver is None:
            near, theirs = socketpair()
            ours = Connection(near.detach())
            with theirs:
                command = python_command(__name__, *self._arguments, theirs.fileno())
                process = subprocess.Popen(
                    command,
                    stdin=subprocess.DEVNULL,
                    stdout=subprocess.DEVNULL,
                    pass_fds=[theirs.fileno()],
                    env=public_environment(),
                    start_new_session=True,
                )
            self._driver = process, ours
            try:
                _receive(ours)
            except Invalid as fault:
                self.close()
                raise _failed(fault) from None  # no submitter is told about this
        return self._driver[1]

    def close(self) -> None:
        driver, self._driver = self._driver, None
        if driver is not None:
            driver[0].kill()
            driver[0].wait()


@asynccontextmanager
async def open_runner(cluster: OwnCluster, device: str) -> AsyncIterator[ClusterRunner]:
    """Raises Unavailable: `head_unreachable`, `ray_token_missing`, `ray_failed`."""
    runner = ClusterRunner(cluster, device)
    try:
        with trio.move_on_after(JOINING_S_MAX) as joining:
            # A first piece of work shows that the cluster can run AIOS, and loads its modules.
            await trio.to_thread.run_sync(
                runner,
                _warm_up,
                abandon_on_cancel=True,  # type: ignore[call-arg]  # trio-typing's stubs lag behind
            )
        if joining.cancelled_caught:
            raise Unavailable(
                "ray_failed", f"no machine of {cluster.address} has a free processor or GPU"
            )
        yield runner
    finally:
        runner.close()


def _receive(pipe: Connection) -> Any:
    while not pipe.poll(POLL_S):
        check_overtime()
    result, failure, details = pickle.loads(pipe.recv_bytes())
    if failure is not None:
        error = error_of(failure)
        error.details.update(details)
        raise error
    return result


def _failed(error: Exception) -> Unavailable:
    return Unavailable("ray_failed", f"your Ray cluster has failed: {error or 'its driver ended'}")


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


def _calculate(order: bytes) -> bytes:
    return _answer(pickle.loads(order))


def main(address: str, token_file: str, gpus: str, socket: str) -> None:
    """Pass work to the cluster, until the contributor has ended."""
    pipe = Connection(int(socket))
    with suppress(EOFError, OSError):
        pipe.send_bytes(_answer(lambda: join_cluster(address, Path(token_file))))
        order = pipe.recv_bytes()
        import ray

        calculate = ray.remote(num_gpus=int(gpus), max_retries=0)(_calculate)
        while True:
            result = calculate.remote(order)
            while not ray.wait([result], timeout=POLL_S)[0]:
                if pipe.poll():
                    return
            try:
                pipe.send_bytes(ray.get(result))
            except ray.exceptions.RayError as error:
                pipe.send_bytes(_refuse(_failed(error)))
            order = pipe.recv_bytes()


if __name__ == "__main__":
    main(*sys.argv[1:])
