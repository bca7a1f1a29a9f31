"""`GET /health` and `GET /ready`, for load balancers and supervisors."""

import time
from typing import Final

import trio
from starlette.requests import Request
from starlette.responses import Response

from p2p_aios.errors import Unavailable
from p2p_aios.rpc.chain.backend import Backend
from p2p_aios.rpc.http.access import caller_of
from p2p_aios.rpc.http.bodies import JSON_TYPE
from p2p_aios.rpc.jsonrpc.dispatch import write_json
from p2p_aios.types.views import NodeProblem, NodeStatus

STATUS_S_MAX: Final = 3
LATE_MS: Final = 5_000
"""A node with a younger block does not count as syncing: any peer can claim to be ahead."""
SILENT: Final = NodeProblem("silent", "the process of the node does not answer", True)
SYNCING: Final = NodeProblem("syncing", "the node is fetching blocks that it has missed", True)
STARTING: Final = NodeProblem("starting", "no new block has become final since its start", True)


class Probes:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    async def health(self, request: Request) -> Response:
        """200 if the process of the node answers. If it does not, a restart may help."""
        status = await self._status()
        if caller_of(request).is_stranger:
            is_ok = status is not None
            return Response(write_json({"ok": is_ok}), 200 if is_ok else 503, None, JSON_TYPE)
        return _respond(status, [SILENT] if status is None else [])

    async def ready(self, _: Request) -> Response:
        """200 if the node follows a chain that moves."""
        status = await self._status()
        return _respond(status, [SILENT] if status is None else find_obstacles(status))

    async def _status(self) -> NodeStatus | None:
        with trio.move_on_after(STATUS_S_MAX):
            try:
                return await self._backend.status()
            except Unavailable:
                pass
        return None


def find_obstacles(status: NodeStatus) -> list[NodeProblem]:
    """Why the answers of a node may be old. Empty if it is ready."""
    obstacles = [problem for problem in status.problems if problem.is_fatal]
    now_ms = time.time_ns() // 1_000_000
    if status.is_syncing and now_ms - status.timestamp_ms > LATE_MS:
        obstacles.append(SYNCING)
    # A node names a problem only when it has lasted for some time. Until then, it must not count as
    # ready just because it is new.
    started_ms = now_ms - status.uptime_ms
    if not obstacles and (status.height == 0 or status.timestamp_ms < started_ms):
        obstacles.append(STARTING)
    return obstacles


def _respond(status: NodeStatus | None, obstacles: list[NodeProblem]) -> Response:
    answer = {
        "ok": not obstacles,
        "height": None if status is None else status.height,
        "reasons": [{"code": each.code, "message": each.message} for each in obstacles],
    }
    headers = {"cache-control": "no-store"}
    return Response(write_json(answer), 503 if obstacles else 200, headers, JSON_TYPE)
