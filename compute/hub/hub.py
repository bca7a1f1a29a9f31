"""What the protocols of a hub share: its agents, who may call them, and its metrics."""

import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Final

from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram, ProcessCollector

from compute.answers.skills import Json
from compute.hub.access import HubAccess
from compute.hub.agents import CallPayment, HubAgent, HubAnswer
from compute.hub.batching import OnPiece
from compute.hub.kept import KeptAnswers
from compute.hub.uploads import UploadRoom
from p2p_aios.errors import AiosError, Invalid
from p2p_aios.tables.names import listed
from p2p_aios.types.answers import Skill

_SECONDS: Final = (0.002, 0.005, 0.01, 0.025, 0.1, 0.25, 1, 2.5, 10, 60)


class HubMetrics:
    """Their labels never come from a caller."""

    def __init__(self, agents: Sequence[HubAgent]) -> None:
        self.registry = registry = CollectorRegistry()
        ProcessCollector(registry=registry)
        by_call = ("agent", "skill", "outcome")
        self.calls = Counter("aios_hub_calls", "Calls of agents.", by_call, registry=registry)
        self.requests = Counter(
            "aios_hub_requests", "HTTP requests.", ("protocol", "key", "status"), registry=registry
        )
        self.seconds = Histogram(
            "aios_hub_call_seconds",
            "Time of answers.",
            ["agent"],
            registry=registry,
            buckets=_SECONDS,
        )
        self.batches = Histogram(
            "aios_hub_batch_size",
            "Questions in a step.",
            ["agent"],
            registry=registry,
            buckets=(1, 2, 4, 8, 16, 32, 64),
        )
        taken = Gauge("aios_hub_questions", "Open questions.", ["agent"], registry=registry)
        for agent in agents:
            taken.labels(agent.name).set_function(lambda own=agent: _taken(own))  # type: ignore[misc]


class Hub:
    def __init__(self, agents: Sequence[HubAgent], url: str, access: HubAccess) -> None:
        self.agents = {agent.name: agent for agent in agents}
        bases = [(agent.served.base, agent) for agent in reversed(agents)]
        self._by_name = {
            name: agent
            for base, agent in bases
            if base and base.name
            for name in (base.title, base.name)
        } | self.agents
        self.kept, self.uploads = KeptAnswers(), UploadRoom()
        self.url, self.access = url, access
        self.metrics = HubMetrics(agents)
        self.started_s = int(time.time())

    def agent(self, name: object) -> HubAgent:
        """A pretrained one also goes by OWNER/NAME. Raises Invalid(`unknown_agent`)."""
        if not isinstance(name, str) or name not in self._by_name:
            why = f"this hub has no such agent; it has {listed(list(self.agents))}"
            raise Invalid("unknown_agent", why, param="model")
        return self._by_name[name]

    async def ask(
        self,
        agent: HubAgent,
        skill: Skill,
        inputs: Sequence[Json],
        payment: CallPayment,
        on_piece: OnPiece | None = None,
    ) -> list[HubAnswer]:
        """`HubAgent.ask`, counted."""
        with self._counting(agent, skill):
            return await agent.ask(skill, inputs, payment, on_piece)

    @contextmanager
    def _counting(self, agent: HubAgent, skill: Skill) -> Iterator[None]:
        outcome, began_s = "cancelled", time.perf_counter()
        try:
            yield
            outcome = "answered"
            self.metrics.seconds.labels(agent.name).observe(time.perf_counter() - began_s)
        except AiosError as fault:
            outcome = fault.code
            raise
        finally:
            self.metrics.calls.labels(agent.name, skill.name.lower(), outcome).inc()


def _taken(agent: HubAgent) -> int:
    return agent.served.batcher.taken if agent.served.batcher else 0
