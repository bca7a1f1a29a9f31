"""From a question to its answer, by way of tools: the model calls one, reads the result, and so on.

The hub acts only on the model's calls, which a grammar holds to the listed tools. It never looks
into a result: that is text in the next input.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

import trio

from compute.answers.api import OFFERING, THOUGHT, AnswerReceipt, ToolStep, has_results, unsupported
from compute.answers.skills import Json
from compute.hub.acting.toolbox import Toolbox, failed_step
from compute.hub.batching import OnPiece
from p2p_aios.errors import Invalid


@dataclass(slots=True)
class ToolLoop:
    """For one question."""

    toolbox: Toolbox
    ask_model: Callable[[Json, bool], Awaitable[AnswerReceipt]]
    """It is told whether to stream the answer."""
    knows_tools: bool
    """Whether the model can choose between a call and an answer. If not, it calls once."""
    depth: int
    on_piece: OnPiece | None
    on_thought: OnPiece | None
    steps: list[ToolStep] = field(default_factory=list)

    async def answer(self, chat: Json) -> AnswerReceipt:
        """The model's last answer. Raises as `Toolbox.offer` and `ask_model`."""
        limits = self.toolbox.limits
        until_s = trio.current_time() + limits.seconds
        chat = chat | {"tools": await self.toolbox.offer(), "parallel_tool_calls": False}
        receipt = await self._ask(chat, "auto" if self.knows_tools else "required")
        while "tool_calls" in receipt.output:
            self.steps.append(await self.toolbox.run(receipt, self.depth, until_s))
            has_room = len(self.steps) < limits.steps and trio.current_time() < until_s
            try:
                receipt = await self._ask(chat, "auto" if self.knows_tools and has_room else "none")
            except Invalid:
                # Only the result is new in this input. If it is not the cause, this fails again.
                self.steps[-1] = failed_step(receipt, "the result does not fit into the chat")
                receipt = await self._ask(chat, "none")
        return receipt

    async def _ask(self, chat: Json, choice: str) -> AnswerReceipt:
        chat = chat | {"tool_choice": choice}
        if self.steps:
            chat["messages"] = self.steps[-1].next_messages
        if choice == "none":
            return await self.ask_model(chat, True)
        # Words before a call are not the answer, and only the end shows whether a call follows.
        receipt = await self.ask_model(chat, False)
        for tell, name in (self.on_thought, THOUGHT), (self.on_piece, "text"):
            if tell and receipt.output.get(name) and "tool_calls" not in receipt.output:
                await tell(receipt.output[name])
        return receipt


def refuse_callers_tools(chat: Json) -> None:
    """Else a caller could make up a result. Raises Invalid(`unsupported_parameter`)."""
    for name in OFFERING:
        if chat.get(name) not in (None, [], "auto", False):
            raise unsupported(name, f"this agent uses its own tools, so it takes no `{name}`")
    if has_results(chat):
        why = "this agent uses its own tools, so it takes no calls or results among the `messages`"
        raise unsupported("messages", why)
