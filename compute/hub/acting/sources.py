"""The interface behind which MCP servers and other agents are the same to a toolbox."""

from dataclasses import dataclass
from typing import Final, Protocol

from compute.answers.api import AnswerReceipt
from compute.answers.skills import Json

REPLY_BYTES_MAX: Final = 1 << 20
"""Of what an MCP server sends over HTTP, and of another agent's receipt."""


class ToolFailure(Exception):
    """Its message is for the model and for callers, so it names no address and no command."""


@dataclass(frozen=True, slots=True)
class SourcedTool:
    name: str
    description: str
    parameters: Json
    """A JSON Schema."""


class ToolSource(Protocol):
    """Its methods raise ToolFailure. Their caller limits their time."""

    async def list_tools(self) -> list[SourcedTool]:
        """Raises Invalid(`tools_malformed`) if it lacks what the operator has listed."""

    async def call(self, name: str, arguments: Json, depth: int, /) -> str | AnswerReceipt:
        """depth: how many agents lie between the first caller and this tool."""
