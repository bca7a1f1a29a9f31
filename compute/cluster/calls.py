"""What a gateway does in its Ray cluster: blocking calls run in threads, waits are bounded."""

import asyncio
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Any, Final

import ray
from ray.util import list_named_actors

from compute.cluster.computing import Compute, no_result, pack_order
from compute.cluster.environment import ACTOR_PREFIX, NAMESPACE, actor_name
from compute.cluster.held_blobs import HeldBlobs
from compute.cluster.judges import JudgePool
from compute.cluster.requests import ClusterHandler, is_standing_work
from p2p_aios.codec import schema
from p2p_aios.codec.cbor import MESSAGE_BYTES_MAX
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import AiosError, Unavailable
from p2p_aios.types.gateway import (
    AgentCall,
    AgentReply,
    Answered,
    Call,
    Contributor,
    ContributorList,
    Describe,
    Failure,
    Handlers,
    StoreBlobs,
    WorkRequest,
    error_of,
    open_answer,
)
from p2p_aios.types.learning_work import OpenBases
from p2p_aios.units import Cid

CARRIED_BYTES_MAX: Final = 64 << 10
"""Larger blobs are in the object store. Smaller ones go with each call, because a look into the
object store takes longer than a copy."""
DESCRIBE_SECONDS_MAX: Final = 3.0
NODES_SECONDS_MAX: Final = 5.0


class Cluster:
    """A connected Ray driver; lives in one asyncio loop."""

    def __init__(
        self, handlers: Handlers[ClusterHandler], warm_ups: Iterable[Callable[[], None]] = ()
    ) -> None:
        """`handlers`: of the requests that the gateway answers itself."""
        self._handlers = handlers
        self._node_id: str = ray.get_runtime_context().get_node_id()
        self._blobs = HeldBlobs(carry)
        self._actors: dict[str, Any] = {}
        self._judges = JudgePool(self._node_id, warm_ups)

    @property
    def further_places(self) -> int:
        return self._judges.further_places

    async def handle(self, call: Call | StoreBlobs) -> Answered[Any]:
        """Answer one call within about its time-out.

        Raises Unavailable: `compute_timeout`, `worker_gone`, `panel_gone`, `blob_missing`,
        `agent_gone`; Invalid(`unknown_request`); and whatever the agent or the handler answers.
        """
        if isinstance(call, StoreBlobs):
            return await self._blobs.store(call.blobs)
        timeout_s = call.timeout_ms / 1000
        if call.worker is not None:
            worker = format_address(call.worker)
            return await self._ask_agent(worker, call.request, call.inputs, timeout_s)
        request, handler = self._handlers.find(call.request)
        return await handler(self, request, self._blobs.find(call.inputs), timeout_s)

    async def is_connected(self) -> bool:
        """Whether the cluster still counts the node that this driver joined through."""
        try:
            nodes = await asyncio.wait_for(asyncio.to_thread(ray.nodes), NODES_SECONDS_MAX)
        except TimeoutError, ray.exceptions.RayError, RuntimeError:
            return False
        self._judges.follow(nodes)
        self._blobs.drop_idle()
        return any(node["NodeID"] == self._node_id and node["Alive"] for node in nodes)

    async def compute(
        self, work: Compute, request: WorkRequest, inputs: Sequence[Any], timeout_s: float
    ) -> Answered[Any]:
        """Have `work` done on a machine that the operator trusts.

        Raises what it raises, and Unavailable: `compute_timeout`, `panel_gone`.
        """
        order = pack_order(work, request)
        try:
            async with asyncio.timeout(timeout_s):
                if is_standing_work(request):  # No actor should have to stay for that.
                    return await asyncio.to_thread(work, request, inputs)
                if isinstance(request, OpenBases):  # It must be able to judge without the others.
                    opened = await self._judges.compute_here(order, inputs)
                    self._judges.renew_own()  # Models and kernels are on disk now.
                    return opened
                return await self._judges.compute(order, inputs, timeout_s)
        except TimeoutError:
            raise no_result(timeout_s) from None

    async def list_contributors(self) -> ContributorList:
        """Those whose agents answer."""
        names = await asyncio.to_thread(list_named_actors)
        found = await asyncio.gather(
            *(
                self._describe(name.removeprefix(ACTOR_PREFIX))
                for name in sorted(names)
                if name.startswith(ACTOR_PREFIX)
            )
        )
        return ContributorList(tuple(member for member in found if member is not None))

    async def _describe(self, contributor: str) -> Contributor | None:
        try:
            answered = await self._ask_agent(contributor, Describe(), (), DESCRIBE_SECONDS_MAX)
            member = open_answer(answered.answer, Contributor)
        except AiosError:
            return None
        return member if format_address(member.address) == contributor else None

    async def _ask_agent(
        self, contributor: str, request: WorkRequest, inputs: Sequence[Cid], timeout_s: float
    ) -> Answered[Any]:
        """Pass the request on as it is: the agent knows it, or refuses it."""
        header = schema.encode(AgentCall(len(inputs), request))
        refs = self._blobs.find(inputs)
        try:
            actor = await self._actor(contributor)
            call = actor.call.remote(timeout_s, header, *refs)
            data, blobs = await asyncio.wait_for(_result(call), timeout_s)
        except TimeoutError:
            raise Unavailable(
                "compute_timeout", f"{contributor} did not answer in {timeout_s:.1f} s"
            ) from None
        except (ray.exceptions.RayError, ValueError) as error:
            # ValueError is ray's way to say that no actor has this name.
            self._actors.pop(contributor, None)
            raise Unavailable(
                "worker_gone", f"{contributor} is not in this cluster: {type(error).__name__}"
            ) from None
        reply = schema.decode_as(AgentReply, data, MESSAGE_BYTES_MAX)
        if isinstance(reply, Failure):
            raise error_of(reply)
        return Answered(reply.answer, tuple(blobs))

    async def _actor(self, contributor: str) -> Any:
        if contributor not in self._actors:
            find = partial(ray.get_actor, actor_name(contributor), namespace=NAMESPACE)
            self._actors[contributor] = await asyncio.to_thread(find)
        return self._actors[contributor]


def carry(data: bytes) -> Any:
    """What calls are given for an input: the data itself, or a reference into the object store."""
    return data if len(data) <= CARRIED_BYTES_MAX else ray.put(data)


async def _result(ref: Any) -> Any:
    return await ref
