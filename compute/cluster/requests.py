"""What the gateway answers itself: the handler of each request. All others go to contributors."""

from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final, Protocol

from compute.cluster.afresh import FreshWork
from compute.cluster.computing import Compute, NamedWork
from p2p_aios.types.answers import RepeatAnswer, RepeatBrought
from p2p_aios.types.compute import JobKind
from p2p_aios.types.gateway import (
    Answered,
    Call,
    ContributorList,
    Done,
    Handlers,
    ListContributors,
    Ping,
    StoreBlobs,
    WorkRequest,
)
from p2p_aios.types.job_work import AuditPart, CheckAccusation, RepeatAfresh, RepeatJob, RepeatPart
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


def is_standing_work(request: WorkRequest) -> bool:
    """Whether it is the audit of a standing job, which takes milliseconds and needs no model."""
    return isinstance(request, RepeatJob) and request.kind is JobKind.STANDING


async def _pong(
    _: GatewayBackend, _request: Ping, _inputs: Sequence[Any], _s: float
) -> Answered[Done]:
    return Answered(Done())


async def _list(
    backend: GatewayBackend, _request: ListContributors, _inputs: Sequence[Any], _s: float
) -> Answered[Any]:
    return Answered(await backend.list_contributors())


async def _repeat_afresh(
    backend: GatewayBackend, asked: RepeatAfresh, inputs: Sequence[Any], timeout_s: float
) -> Answered[Any]:
    request, work = Handlers(_REPEATS).find(asked.request)
    return await backend.compute(FreshWork(work, timeout_s), request, inputs, timeout_s)


_REPEATS: Final[dict[type[WorkRequest], Compute]] = {
    RepeatJob: NamedWork("compute.verify.panel:repeat_job"),
    AuditPart: NamedWork("compute.verify.batch_audit:check_output"),
    CheckAccusation: NamedWork("compute.verify.batch_audit:check_accusation"),
    RepeatPart: NamedWork("compute.verify.training_audit:repeat_part"),
    RepeatAnswer: NamedWork("compute.verify.answers:repeat_answer"),
    RepeatBrought: NamedWork("compute.verify.answers:repeat_brought"),
}
"""The work whose result can cost a worker or an agent its bond."""
HANDLERS: Final[dict[type[WorkRequest], ClusterHandler]] = {
    Ping: _pong,
    ListContributors: _list,
    InspectRound: computed(NamedWork("compute.verify.panel:inspect_round")),
    JudgeRound: computed(NamedWork("compute.verify.panel:judge_round")),
    OpenBases: computed(NamedWork("compute.verify.panel:open_bases")),
    CountGroups: computed(NamedWork("compute.verify.audits:answer_audit")),
    RepeatAfresh: _repeat_afresh,
    **{request: computed(work) for request, work in _REPEATS.items()},
}
WARM_UPS: Final = (NamedWork("compute.verify.panel:warm_up"),)
"""Done once in the process for computations, before the first request."""
