"""What a gateway without Ray does: it calculates in its own process, and has no contributors."""

import asyncio
import sys
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from compute.cluster.computing import COMPUTED_AT_ONCE, Compute, no_result
from compute.cluster.held_blobs import HeldBlobs
from compute.cluster.requests import ClusterHandler, is_standing_work
from p2p_aios.errors import Unavailable
from p2p_aios.system.idle import IdleTimer
from p2p_aios.types.gateway import (
    Answered,
    Call,
    ContributorList,
    Handlers,
    StoreBlobs,
    WorkRequest,
)


class LocalBackend:
    """Answers as `calls.Cluster` does, with the same handlers. Lives in one asyncio loop."""

    further_places = 0

    def __init__(
        self, handlers: Handlers[ClusterHandler], warm_ups: Iterable[Callable[[], None]] = ()
    ) -> None:
        self._handlers = handlers
        self._blobs = HeldBlobs(bytes)
        self._threads = ThreadPoolExecutor(COMPUTED_AT_ONCE)
        self._idle = IdleTimer(_unload_models)
        for warm_up in warm_ups:
            warm_up()

    async def handle(self, call: Call | StoreBlobs) -> Answered[Any]:
        """Raises Unavailable: `compute_timeout`, `worker_gone`, `blob_missing`;
        Invalid(`unknown_request`); and whatever the handler raises."""
        if isinstance(call, StoreBlobs):
            return await self._blobs.store(call.blobs)
        if call.worker is not None:
            raise Unavailable("worker_gone", "this gateway has no Ray cluster")
        request, handler = self._handlers.find(call.request)
        return await handler(self, request, self._blobs.find(call.inputs), call.timeout_ms / 1000)

    async def is_connected(self) -> bool:
        self._blobs.drop_idle()
        return True

    async def compute(
        self, work: Compute, request: WorkRequest, inputs: Sequence[Any], timeout_s: float
    ) -> Answered[Any]:
        """Raises what `work` raises, and Unavailable(`compute_timeout`)."""
        result = asyncio.wrap_future(self._threads.submit(work, request, inputs))
        try:
            return await asyncio.wait_for(result, timeout_s)
        except TimeoutError:
            raise no_result(timeout_s) from None
        finally:
            if not is_standing_work(request):
                self._idle.note_use()

    async def list_contributors(self) -> ContributorList:
        return ContributorList(())


def _unload_models() -> None:
    """A calculation that has begun meanwhile keeps its own."""
    if (calculating := sys.modules.get("compute.batch.calculating")) is not None:
        with calculating.without_models():
            pass
