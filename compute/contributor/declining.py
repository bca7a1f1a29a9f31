"""Hands back a job at the request of an operator's node, and words the line of each hand-back."""

import logging
from collections import deque
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from compute.contributor.agent import Agent
from compute.contributor.offering import CAPACITY_MAX
from p2p_aios.types.compute import DeclineJob, DeclineReason
from p2p_aios.types.gateway import Answered, Signed
from p2p_aios.types.job_work import HandBackJob
from p2p_aios.units import Amount

BECAUSE: Final = {
    DeclineReason.INPUTS_MISSING: "no node has its inputs",
    DeclineReason.PRICE_TOO_LOW: "it pays less than this worker's fees or lowest price",
    DeclineReason.CANNOT_RUN: "this worker cannot run it",
    DeclineReason.NODE_UNREACHABLE: "this worker's node and the buyer's cannot reach each other",
}

log = logging.getLogger(__name__)


class RequestedHandBacks:
    """The reason is believed, since the cluster could as well withhold the job. But the job is
    proven: seats in trainings do not come through the cluster, and it shall not give them up."""

    def __init__(self, agent: Agent) -> None:
        self._agent = agent
        self._told: deque[DeclineJob] = deque(maxlen=CAPACITY_MAX)

    async def sign(self, asked: HandBackJob, _blobs: Sequence[bytes]) -> Answered[Signed]:
        """Sign that a job goes back. Raises as `Agent.admit` and `Orders.assigned_job`."""
        agent, terms = self._agent, replace(asked.terms, fee=Amount(0))
        agent.admit(asked.worker, terms, None)
        if agent.orders is not None:
            await agent.orders.assigned_job(asked)
        action = DeclineJob(asked.job, asked.assignment, asked.reason)
        if action not in self._told:
            self._told.append(action)
            tell_hand_back(f"job {asked.job.hex()[:16]}", asked.reason)
        return agent.sign(terms, action)


def tell_hand_back(name: str, reason: DeclineReason, detail: str = "") -> None:
    """Print the one line of a hand-back."""
    log.info("%s: handed back, because %s%s", name, BECAUSE[reason], detail and f" ({detail})")
