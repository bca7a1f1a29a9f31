"""Other AIOS agents as tools. Each is one tool: its first skill, with the required arguments."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from compute.answers.api import AnswerReceipt, question_for
from compute.answers.receipts import parse_receipt
from compute.answers.skills import TEXT, Json, arguments_schema
from compute.hub.acting.file import ListedAgent
from compute.hub.acting.sources import REPLY_BYTES_MAX, SourcedTool, ToolFailure
from compute.hub.agents import CallPayment
from compute.hub.hub import Hub
from compute.sdk.hub_client import HubClient
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.types.answers import Skill


@dataclass(frozen=True, slots=True)
class AgentOfHub:
    """A `ToolSource`. The price of the asking agent covers it."""

    hub: Hub
    listed: ListedAgent

    async def list_tools(self) -> list[SourcedTool]:
        return [_as_tool(self.hub.agent(self.listed.name).describe(), self.listed)[1]]

    async def call(self, name: str, arguments: Json, depth: int) -> AnswerReceipt:
        agent = self.hub.agent(name)
        payment = CallPayment(depth=depth, is_covered=True)
        skill = agent.skill().skill
        with _stating_faults():
            (answer,) = await self.hub.ask(agent, skill, [question_for(skill, arguments)], payment)
        return parse_receipt(answer.receipt)


@dataclass(slots=True)
class AgentAtUrl:
    """A `ToolSource`. It is never paid."""

    url: str
    listed: ListedAgent
    _skill: Skill = Skill.CHAT

    async def list_tools(self) -> list[SourcedTool]:
        with _stating_faults():
            async with HubClient(self.url, self.listed.key, bytes_max=REPLY_BYTES_MAX) as client:
                described = await client.describe(self.listed.name)
        try:
            self._skill, tool = _as_tool(described, self.listed)
        except LookupError, TypeError, ValueError, AttributeError:
            raise ToolFailure("its hub describes the agent wrongly") from None
        return [tool]

    async def call(self, name: str, arguments: Json, depth: int) -> AnswerReceipt:
        question = question_for(self._skill, arguments)
        with _stating_faults():
            client = HubClient(self.url, self.listed.key, depth=depth, bytes_max=REPLY_BYTES_MAX)
            async with client:
                return (await client.ask(name, arguments=question)).receipt


def _as_tool(described: Json, listed: ListedAgent) -> tuple[Skill, SourcedTool]:
    """described: as by `HubAgent.describe`."""
    if described.get("image"):
        raise Invalid("tools_malformed", "this agent takes images, which a chat cannot write")
    (name, first), *_ = described["skills"].items()
    skill, schema = Skill[name.upper()], first["input"]
    properties = {name: schema["properties"][name] for name in schema["required"]}
    parameters = arguments_schema({"message": TEXT} if skill is Skill.CHAT else properties)
    description = listed.description or str(first["description"])
    return skill, SourcedTool(str(described["name"]), description, parameters)


@contextmanager
def _stating_faults() -> Iterator[None]:
    try:
        yield
    except Invalid as fault:
        raise ToolFailure(f"the agent refuses: {fault.message}") from None
    except Unavailable as fault:  # Its message may have an address.
        raise ToolFailure(f"the agent does not answer ({fault.code})") from None
