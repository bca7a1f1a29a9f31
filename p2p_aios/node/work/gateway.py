"""The node's end of its compute gateway: a supervised child process that calculates.

It holds the Ray driver, if there is a cluster (`calculator` chooses between both kinds of child).
The child may die at any time. That fails the calls in progress and nothing else; the child is
started again after a pause. It is a program (`python -m compute.cluster.gateway`), never imported:
see `p2p_aios.types.gateway` for the frames on its pipes.

    async with open_gateway(config) as gateway:
        judged = await gateway.ask(request, Judged, Inputs(judged_blobs(request), blobs.fetch))
        judged.answer.score, judged.blobs

Calls name their input blobs by CID. A child is sent each blob once, and small ones together. The
caller's `LoadBlob` reads them one at a time, so that the node never holds all of a round's large
models and updates at once.
"""

import math
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from itertools import starmap
from pathlib import Path
from typing import Final, TypeVar

import trio

from p2p_aios.errors import Trait, Unavailable
from p2p_aios.node.supervision import Supervisor
from p2p_aios.node.work.gateway_child import Child, encode_call, exchange, start_child
from p2p_aios.system.children import python_command
from p2p_aios.system.disk import bound_log
from p2p_aios.types.gateway import (
    Answer,
    Answered,
    Call,
    Failure,
    SentBlob,
    StoreBlobs,
    WorkAnswer,
    WorkRequest,
    error_of,
    open_answer,
)
from p2p_aios.units import Address, Cid

GATEWAY_LOG: Final = "gateway.log"
"""In the data folder of the node."""
LOG_CHECK_S: Final = 60.0
"""Time between two checks of its size."""
CALL_S: Final = 60.0
"""Time for one call, unless the caller sets another."""
IN_FLIGHT_MAX: Final = 64
"""Calls in progress; further ones are refused at once."""
TOGETHER_BYTES_MAX: Final = 1 << 20
"""Largest total size of blobs that are sent to the child together. A larger blob is sent alone."""
MARGIN_S: Final = 1.0
"""How much longer than the child we wait, so that its own answer wins."""

A = TypeVar("A", bound=WorkAnswer)
LoadBlob = Callable[[Cid], Awaitable[bytes]]
"""A blob's bytes; raises Unavailable where there are none."""


@dataclass(frozen=True, slots=True)
class Inputs:
    """The blobs that a call needs, in the order that its request names, and how to read them."""

    cids: Sequence[Cid]
    load: LoadBlob


@dataclass(frozen=True, slots=True)
class GatewayConfig:
    log_file: Path
    """Receives the child's standard error."""
    ray: tuple[str, ...] = ()
    """host:port of the operator's Ray head, this machine's address within the cluster, and the path
    of the token. Empty: the child calculates by itself, and has no contributors."""
    command: tuple[str, ...] = python_command("compute.cluster.gateway")


@dataclass(frozen=True, slots=True)
class GatewayStatus:
    is_up: bool
    """Whether the child is ready; with Ray: whether it has joined the cluster."""
    restarts: int
    """How often the child has ended."""
    pid: int | None
    in_flight: int
    last_exit: int | None
    """Exit code of the latest child that ended; -9 for SIGKILL."""
    calls: int = 0
    """Ended, well or not, since the start."""
    call_s: float = 0.0
    """Seconds in all of them together."""


@asynccontextmanager
async def open_gateway(config: GatewayConfig) -> AsyncIterator["Gateway"]:
    """Keep a gateway child running while the block does; it is killed at the end."""
    gateway = Gateway(config)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(gateway.supervise)
        try:
            yield gateway
        finally:
            nursery.cancel_scope.cancel()


class Gateway:
    """Calls of the child."""

    def __init__(self, config: GatewayConfig | None) -> None:
        """None: there is no gateway, so every call fails with `gateway_down`."""
        self._config = config
        self._child: Child | None = None
        self._up = trio.Event()
        name = "gateway" if config and config.ray else "gateway without Ray"
        self._supervisor = Supervisor(name, self._start, self._serve)
        self._calls = 0
        self._in_flight = 0
        self._call_s = 0.0

    @property
    def is_configured(self) -> bool:
        return self._config is not None

    def status(self) -> GatewayStatus:
        return GatewayStatus(
            self._child is not None,
            self._supervisor.restarts,
            self._supervisor.pid,
            self._in_flight,
            self._supervisor.last_exit,
            self._calls - self._in_flight,
            self._call_s,
        )

    def further_places(self) -> int:
        """How many computations the operator's other machines can do at once."""
        return 0 if self._child is None else self._child.further_places

    async def wait_up(self) -> None:
        """Return once the child is ready; perhaps never."""
        await self._up.wait()

    async def ask(
        self,
        request: WorkRequest,
        expected: type[A],
        inputs: Inputs | None = None,
        *,
        worker: Address | None = None,
        timeout_s: float = CALL_S,
    ) -> Answered[A]:
        """The answer to `request`, of the `expected` type, with its blobs.

        `worker`: the contributor who is asked; None: the gateway itself.

        Raises

        - Unavailable: `gateway_down`, `gateway_busy`, `compute_timeout`, `compute_failed`,
          `worker_gone`, `agent_gone`, `panel_gone`, `job_failed`, and what `LoadBlob` raises;
        - Invalid: `unknown_request` where gateway or agent are of another version, and whatever the
          handler of the request refuses, by its own code.
        """
        cids = () if inputs is None else tuple(inputs.cids)
        deadline = trio.current_time() + timeout_s
        for is_last in (False, True):
            child = self._require_child()
            if inputs is not None:
                await self._store(child, inputs, deadline)
            try:
                reply = await self._exchange(
                    lambda id, ms: Call(id, ms, worker, cids, request), _rest_s(deadline)
                )
                return Answered(open_answer(reply.answer, expected), reply.blobs)
            except Unavailable as error:
                if not error.has(Trait.AGAIN) or is_last:
                    raise
                # The child has dropped some for want of room: send them again, once.
                child.stored.clear()
        raise AssertionError("unreachable")

    async def store(self, inputs: Inputs, timeout_s: float = CALL_S) -> None:
        """Send blobs to the child before they are needed. Raises as `ask`."""
        await self._store(self._require_child(), inputs, trio.current_time() + timeout_s)

    async def supervise(self) -> None:
        """Run children one after the other, for ever; `open_gateway` does this."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._bound_log)
            await self._supervisor.run()

    async def _bound_log(self) -> None:
        while self._config is not None:
            await trio.sleep(LOG_CHECK_S)
            await trio.to_thread.run_sync(bound_log, self._config.log_file)

    async def _start(self) -> trio.Process:
        config = self._config
        assert config is not None, "a gateway without configuration is never started"
        return await start_child((*config.command, *config.ray), config.log_file)

    async def _serve(self, process: trio.Process) -> None:
        try:
            await exchange(process, self._connect)
        finally:
            self._disconnect()

    def _connect(self, child: Child) -> None:
        self._child = child
        self._up.set()

    def _disconnect(self) -> None:
        child, self._child = self._child, None
        if child is not None:
            child.give_up()
            # Only then: who waits for a child that never came up waits for the next one.
            self._up = trio.Event()

    async def _store(self, child: Child, inputs: Inputs, deadline: float) -> None:
        """Send the child those blobs that it does not hold."""
        async with child.storing:
            batch: dict[Cid, bytes] = {}
            for cid in inputs.cids:
                if cid in child.stored or cid in batch:
                    continue
                data = await inputs.load(cid)
                if sum(map(len, batch.values())) + len(data) > TOGETHER_BYTES_MAX:
                    await self._send(child, batch, deadline)
                    batch.clear()
                batch[cid] = data
            await self._send(child, batch, deadline)

    async def _send(self, child: Child, blobs: dict[Cid, bytes], deadline: float) -> None:
        if blobs:
            named = tuple(starmap(SentBlob, blobs.items()))
            await self._exchange(lambda id, _: StoreBlobs(id, named), _rest_s(deadline))
            for cid in blobs:
                child.note_stored(cid)

    async def _exchange(
        self, frame: Callable[[int, int], Call | StoreBlobs], timeout_s: float
    ) -> Answer:
        """Send a frame, made with its id and time-out in milliseconds; wait for the answer."""
        child = self._require_child()
        if self._in_flight >= IN_FLIGHT_MAX:
            raise Unavailable("gateway_busy", f"{IN_FLIGHT_MAX} calls are in progress; try later")
        self._calls += 1
        id = self._calls
        pending = child.expect(id)
        self._in_flight += 1
        begun_s = trio.current_time()
        try:
            with trio.move_on_after(timeout_s + MARGIN_S):
                call = frame(id, max(1, math.ceil(timeout_s * 1000)))
                await child.frames.send(await encode_call(call))
                await pending.event.wait()
                return _open_reply(pending.reply)
            raise Unavailable("compute_timeout", f"the gateway was silent for {timeout_s:.1f} s")
        except trio.BrokenResourceError, trio.ClosedResourceError:
            raise _down() from None
        finally:
            self._in_flight -= 1
            self._call_s += trio.current_time() - begun_s
            child.forget(id)

    def _require_child(self) -> Child:
        if self._child is None:
            raise _down()
        return self._child


def _open_reply(reply: Answer | Failure | None) -> Answer:
    if reply is None:
        raise _down()
    if isinstance(reply, Failure):
        raise error_of(reply)
    return reply


def _rest_s(deadline: float) -> float:
    return max(0.1, deadline - trio.current_time())


def _down() -> Unavailable:
    return Unavailable(
        "gateway_down",
        "the compute gateway is not ready; see gateway.log in the node's data folder",
    )
