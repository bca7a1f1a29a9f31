"""How a model writes tool calls. Its chat template shows that, when it is given some."""

import json
import re
from collections.abc import Collection
from dataclasses import dataclass, replace
from typing import Any, Final

from compute.pretrained.template import ChatTemplate
from p2p_aios.errors import Invalid

_NAME: Final = "probe_name"
_TEXT: Final = "probe_text"
_ARGUMENTS: Final = {"probe_key": "probe_value"}
_PARAMETERS: Final = {"type": "object", "properties": {"probe_key": {"type": "string"}}}
PROBE_TOOL: Final[dict[str, Any]] = {
    "name": _NAME,
    "description": "A probe.",
    "parameters": _PARAMETERS,
}
PROBE_CALL: Final[dict[str, Any]] = {
    "type": "function",
    "function": {"name": _NAME, "arguments": _ARGUMENTS},
}


@dataclass(frozen=True, slots=True)
class CallSyntax:
    """A call is `opening`, the tool's name, `middle`, the arguments, and `closing`."""

    opening: str
    middle: str
    closing: str
    between: str | None = None
    """From the arguments of a call to the name of the next. None: a turn has only one call."""
    dialect: str = ""
    """A `Dialect`. Without one, the template writes the calls, with their arguments as JSON."""
    spelled: str = ""
    """A plain text with which an answer may begin, in place of the first token of `opening`."""

    @property
    def is_bare(self) -> bool:
        """Whether a call is only a JSON object. Else it begins with a token of its own."""
        return self.opening.startswith("{")


def find_call_syntax(
    template: ChatTemplate, marks: Collection[str], ends: Collection[str]
) -> CallSyntax | None:
    """None if the template leaves out tools, calls or results, or has another kind of syntax.

    marks: the names of the tokens that no text can bring. ends: of those that end an answer.
    """
    prompt = _render(template, [], is_open=True)
    result = {"role": "tool", "name": _NAME, "content": _TEXT}
    if _NAME not in prompt or _TEXT not in _render(template, [_calling(1), result], is_open=True):
        return None
    head = _render(template, [{"role": "assistant", "content": _TEXT}]).partition(_TEXT)[0]
    # A model that always thinks cannot begin its turn with a call.
    if not head.startswith(prompt) or prompt.rstrip().endswith("<think>"):
        return None
    match _around_calls(template, 1, head, ends):
        case [opening, name, middle, arguments, closing] if name == _NAME != arguments and middle:
            syntax = CallSyntax(opening, middle, closing)
        case _:
            return None
    if not (syntax.is_bare or opening.startswith(tuple(marks))):
        return None
    two, call = _around_calls(template, 2, head, ends), [name, middle, arguments]
    is_parallel = two[:4] == [opening, *call] and two[5:] == [*call, closing]
    return replace(syntax, between=two[4]) if is_parallel else syntax


def _around_calls(
    template: ChatTemplate, count: int, head: str, ends: Collection[str]
) -> list[str]:
    """A turn with so many calls, split before and after each name and its arguments."""
    text = _render(template, [_calling(count)])
    turn = text[len(head) :] if text.startswith(head) else ""
    length = min((turn.index(end) for end in ends if end in turn), default=0)
    return re.split(f"({_NAME}|{re.escape(json.dumps(_ARGUMENTS))})", turn[:length])


def _calling(count: int) -> dict[str, Any]:
    return {"role": "assistant", "content": "", "tool_calls": [PROBE_CALL] * count}


def _render(template: ChatTemplate, turns: list[dict[str, Any]], is_open: bool = False) -> str:
    """Empty if the template refuses these turns after a question."""
    messages = [{"role": "user", "content": "A question."}, *turns]
    try:
        return template.render(messages, is_open, [{"type": "function", "function": PROBE_TOOL}])
    except Invalid:
        return ""
