"""The tools of one agent. Whatever a call does, it ends in time, with a text for the model."""

import json
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Final
from urllib.parse import quote

import trio

from compute.answers.api import (
    BUDGET,
    DEPTH_MAX,
    SWITCH,
    AnswerReceipt,
    ToolStep,
    compare_answer,
    result_of,
)
from compute.answers.skills import Json, canonical, parse_object
from compute.hub.acting.file import ListedTools
from compute.hub.acting.sources import REPLY_BYTES_MAX, ToolFailure, ToolSource
from p2p_aios.errors import Invalid, Trait, Unavailable

HIDDEN: Final = "[secret]"


class Toolbox:
    def __init__(
        self,
        limits: ListedTools,
        sources: Mapping[str, ToolSource],
        check_tools: Callable[[list[Json]], object],
    ) -> None:
        """sources: by their place in the file. check_tools: raises Invalid for unfit ones."""
        self.limits, self._sources, self._check_tools = limits, sources, check_tools
        self._offers: dict[str, list[Json]] = {}
        self._routes: dict[str, ToolSource] = {}
        spellings = {form for secret in limits.secrets for form in _spell_secret(secret)}
        self._secrets = sorted(spellings, key=len, reverse=True)

    async def list_source(self, place: str, seconds: float) -> None:
        """Its tools then stay the same while the hub runs, so that no server can slip in more.

        Raises Invalid(`tools_malformed`), Unavailable(`tools_unavailable`).
        """
        source = self._sources[place]
        try:
            with trio.fail_after(seconds):
                tools = await source.list_tools()
            offer = [
                {
                    "name": tool.name,
                    "description": self._hide(tool.description),
                    "parameters": self._hide(json.dumps(tool.parameters)),
                }
                for tool in tools
            ]
            offers = self._offers | {place: offer}
            together = [tool for own in offers.values() for tool in own]
            await trio.to_thread.run_sync(self._check_tools, together)
        except (ToolFailure, trio.TooSlowError) as fault:
            why = self._hide(str(fault)) or "it does not answer in time"
            raise Unavailable("tools_unavailable", f"{place}: {why}", Trait.AGAIN) from None
        except Invalid as fault:
            raise Invalid("tools_malformed", f"{place}: {self._hide(fault.message)}") from None
        self._offers[place] = offer
        self._routes |= {tool.name: source for tool in tools}

    async def offer(self) -> list[Json]:
        """The `tools` of a chat. Raises as `list_source`, while one has never answered."""
        for place in self._sources:
            if place not in self._offers:
                await self.list_source(place, self.limits.tool_seconds)
        return [tool for place in self._sources for tool in self._offers[place]]

    def with_thinking(self, chat: Json) -> Json:
        """The chat with the operator's settings for thoughts, where its caller has made none."""
        thinking = {
            SWITCH: self.limits.enable_thinking,
            BUDGET: self.limits.reasoning_budget_tokens,
        }
        return chat | {name: value for name, value in thinking.items() if chat.get(name) is None}

    async def run(self, call: AnswerReceipt, depth: int, until_s: float) -> ToolStep:
        """call: the model's answer that calls a tool. depth: that of this agent."""
        try:
            with trio.fail_at(min(until_s, trio.current_time() + self.limits.tool_seconds)):
                await trio.lowlevel.checkpoint()
                step = await self._call(ToolStep(call, ""), depth)
        except trio.TooSlowError:
            return failed_step(call, "the tool has not answered in time")
        except (ToolFailure, Invalid) as fault:
            step = failed_step(call, self._hide(str(fault)))
        size, most = len(step.result.encode()), self.limits.result_bytes
        if size > most:
            return failed_step(call, f"the result has {size:,} bytes; at most {most:,} are allowed")
        return step

    async def _call(self, step: ToolStep, depth: int) -> ToolStep:
        if depth >= DEPTH_MAX:
            raise ToolFailure("too many agents have asked each other, so the tool was not called")
        arguments = parse_object(step.arguments, "the arguments")
        reply = await self._routes[step.tool].call(step.tool, arguments, depth + 1)
        if isinstance(reply, str):
            return replace(step, result=self._hide(reply))
        answer = replace(reply, proofs=None)
        if len(signed := canonical(answer.to_json())) > REPLY_BYTES_MAX:
            raise ToolFailure(f"the agent's receipt has more than {REPLY_BYTES_MAX:,} bytes")
        if any(secret.encode() in signed for secret in self._secrets):
            raise ToolFailure("the agent's receipt has a secret")
        step = replace(step, result=result_of(answer), answer=answer)
        for why in compare_answer(step, depth):
            raise ToolFailure(why)
        return step

    def _hide(self, text: str) -> str:
        """Without secrets, and without lone surrogates, which no receipt can hold."""
        for secret in self._secrets:
            text = text.replace(secret, HIDDEN)
        return text.encode(errors="replace").decode()


def failed_step(call: AnswerReceipt, why: str) -> ToolStep:
    return ToolStep(call, f"error: {why}")


def _spell_secret(secret: str) -> list[str]:
    """As it stands in a text, in JSON, and in a link."""
    in_json = [json.dumps(secret, ensure_ascii=is_ascii)[1:-1] for is_ascii in (True, False)]
    in_links = [quote(secret, safe, errors="surrogateescape") for safe in ("", "/")]
    return [secret, *in_json, *in_links]
