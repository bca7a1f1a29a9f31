"""What a contributor's agent is asked: the handler of each request."""

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any

import trio

from compute.contributor.agent import Agent
from compute.contributor.assigned_jobs import AssignedJobs
from compute.contributor.declining import RequestedHandBacks
from compute.contributor.examiner import Examiner
from compute.contributor.log.kinds import read_failure
from compute.contributor.masked_rounds import MaskWork
from compute.contributor.rounds import RoundWork
from p2p_aios.errors import Corrupt, Unavailable
from p2p_aios.types.gateway import Answered, Contributor, Describe, Handlers, WorkRequest
from p2p_aios.types.job_work import HandBackJob, RunJob
from p2p_aios.types.learning_work import MaskRound, RevealRound, RevealSlice, TrainRound

AgentHandler = Callable[[Any, Sequence[bytes]], Awaitable[Answered[Any]]]
"""Answers a request with its blobs, which come in the order that the request names. Raises Invalid
or Unavailable. It may be called by anyone in the Ray cluster, so it must check what it signs."""


def default_handlers(agent: Agent) -> dict[type[WorkRequest], AgentHandler]:
    """Those of an agent that is given no others."""
    rounds, jobs = RoundWork(agent), AssignedJobs(agent)

    async def describe(_: Describe, _blobs: Sequence[bytes]) -> Answered[Contributor]:
        await trio.lowlevel.checkpoint()
        return Answered(Contributor(agent.address, agent.kinds))

    return {
        Describe: describe,
        TrainRound: rounds.train,
        RevealRound: rounds.reveal,
        MaskRound: MaskWork(agent).take_step,
        RevealSlice: Examiner(agent).reveal,
        RunJob: jobs.run,
        HandBackJob: RequestedHandBacks(agent).sign,
    }


def default_answers(agent: Agent) -> Handlers[AgentHandler]:
    """For a cluster. It also gets the errors, so these are logged, except for "try later"."""

    async def answer(handler: AgentHandler, asked: Any, blobs: Sequence[bytes]) -> Answered[Any]:
        try:
            return await handler(asked, blobs)
        except Unavailable, Corrupt:
            raise
        except Exception as fault:  # boundary: it is raised again
            agent.log.record(read_failure(asked, fault), len(str(fault).encode()))
            raise

    return Handlers({kind: partial(answer, it) for kind, it in default_handlers(agent).items()})
