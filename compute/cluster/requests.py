"""What the gateway answers itself: the handler of each request. All others go to contributors."""

from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, Any, Final

from compute.verify.panel import inspect_round, judge_round, warm_up
from compute.verify.repeat import repeat_job
from p2p_aios.types.gateway import Answered, Done, ListContributors, Ping, WorkRequest
from p2p_aios.types.job_work import RepeatJob
from p2p_aios.types.learning_work import InspectRound, JudgeRound

if TYPE_CHECKING:
    from compute.cluster.calls import Cluster
    from compute.cluster.computing import Compute

ClusterHandler = Callable[["Cluster", Any, Sequence[Any], float], Awaitable[Answered[Any]]]
"""Answers a request with its input blobs, within about so many seconds. Larger ones are references
into the object store (`compute.cluster.calls`). Raises Invalid or Unavailable."""


def computed(work: "Compute") -> ClusterHandler:
    """The handler that has `work` done in the gateway's own process for computations."""

    async def handle(
        cluster: "Cluster", request: WorkRequest, inputs: Sequence[Any], timeout_s: float
    ) -> Answered[Any]:
        return await cluster.compute(work, request, inputs, timeout_s)

    return handle


async def _pong(_: "Cluster", _request: Ping, _inputs: Sequence[Any], _s: float) -> Answered[Done]:
    return Answered(Done())


async def _list(
    cluster: "Cluster", _request: ListContributors, _inputs: Sequence[Any], _s: float
) -> Answered[Any]:
    return Answered(await cluster.list_contributors())


HANDLERS: Final[dict[type[WorkRequest], ClusterHandler]] = {
    Ping: _pong,
    ListContributors: _list,
    InspectRound: computed(inspect_round),
    JudgeRound: computed(judge_round),
    RepeatJob: computed(repeat_job),
}
WARM_UPS: Final = (warm_up,)
"""Done once in the process for computations, before the first request."""
