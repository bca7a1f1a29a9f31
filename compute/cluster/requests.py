"""What the gateway answers itself: the handler of each request. All others go to contributors."""

from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final, Protocol

from compute.cluster.computing import Compute, NamedWork
from p2p_aios.types.answers import RepeatAnswer, RepeatBrought
from p2p_aios.types.gateway import (
    Answered,
    Call,
    ContributorList,
    Done,
    ListContributors,
    Ping,
    StoreBlobs,
    WorkRequest,
)
from p2p_aios.types.job_work import AuditPart, CheckAccusation, RepeatJob, RepeatPart
from p2p_aios.types.learning_work import InspectRound, JudgeRound, OpenBases
from p2p_aios.types.standards import CountGroups


class GatewayBackend(Protocol):
    """What does the work of a gateway: `calls.Cluster` with Ray, `local.LocalBackend` without."""

    @property
    def further_places(self) -> int: ...

    async def handle(self, call: Call | StoreBlobs) -> Answered[Any]: ...

    async def is_connected(self) -> bool: ...

    async def compute(
        self, work: Compute, request: WorkRequest, inputs: Sequence[Any], timeout_s: float
    ) -> Answered[Any]: ...

    async def list_contributors(self) -> ContributorList: ...


ClusterHandler = Callable[[GatewayBackend, Any, Sequence[Any], float], Awaitable[Answered[Any]]]
"""Answers a request with its input blobs, within about so many seconds. With Ray, larger ones are
references into the object store (`compute.cluster.calls`). Raises Invalid or Unavailable."""


def computed(work: Compute) -> ClusterHandler:
    """The handler that has `work` done in the gateway's own process for computations."""

    async def handle(
        backend: GatewayBackend, request: WorkRequest, inputs: Sequence[Any], timeout_s: float
    ) -> Answered[Any]:
        return await backend.compute(work, request, inputs, timeout_s)

    return handle


async def _pong(
    _: GatewayBackend, _request: Ping, _inputs: Sequence[Any], _s: float
) -> Answered[Done]:
    return Answered(Done())


async def _list(
    backend: GatewayBackend, _request: ListContributors, _inputs: Sequence[Any], _s: float
) -> Answered[Any]:
    return Answered(await backend.list_contributors())


HANDLERS: Final[dict[type[WorkRequest], ClusterHandler]] = {
    Ping: _pong,
    ListContributors: _list,
    InspectRound: computed(NamedWork("compute.verify.panel:inspect_round")),
    JudgeRound: computed(NamedWork("compute.verify.panel:judge_round")),
    OpenBases: computed(NamedWork("compute.verify.panel:open_bases")),
    RepeatJob: computed(NamedWork("compute.verify.panel:repeat_job")),
    AuditPart: computed(NamedWork("compute.verify.batch_audit:check_output")),
    CheckAccusation: computed(NamedWork("compute.verify.batch_audit:check_accusation")),
    RepeatPart: computed(NamedWork("compute.verify.training_audit:repeat_part")),
    CountGroups: computed(NamedWork("compute.verify.audits:answer_audit")),
    RepeatAnswer: computed(NamedWork("compute.verify.answers:repeat_answer")),
    RepeatBrought: computed(NamedWork("compute.verify.answers:repeat_brought")),
}
WARM_UPS: Final = (NamedWork("compute.verify.panel:warm_up"),)
"""Done once in the process for computations, before the first request."""
