"""Fits the turns of a chat to templates that would refuse, drop or rewrite them."""

import re
from typing import Any, Final

from compute.pretrained.sealing import BREAK
from compute.pretrained.template import ChatTemplate
from p2p_aios.errors import Invalid

_Turn = dict[str, Any]
_PROBE: Final = "probe_text"
_BEFORE_REMOVED: Final = {
    "system": re.compile(r"<(?=[^\s<]{0,80}/(?:think|no_think|system_override))"),
    "assistant": re.compile(r"<(?=[^\s<>]{0,80}<(?:\|channel|channel\|)>)"),
}
"""SmolLM3's template removes its switches, and Gemma 4's removes thoughts. What stands before and
after them could then be the name of a mark."""


def fit_turns(turns: list[_Turn], template: ChatTemplate) -> list[_Turn]:
    """If the template has no system role, that message leads the next one, as in llama.cpp."""
    first, *others = map(_keep_apart, turns)
    if first["role"] != "system" or _has_system_role(template):
        return [first, *others]
    if not others:
        return [first | {"role": "user"}]
    second, *later = others
    return [second | {"content": f"{first['content']}\n{second['content']}"}, *later]


def _keep_apart(turn: _Turn) -> _Turn:
    if (opening := _BEFORE_REMOVED.get(turn["role"])) is None:
        return turn
    return turn | {"content": opening.sub(f"<{BREAK}", turn["content"])}


def _has_system_role(template: ChatTemplate) -> bool:
    turns = [{"role": "system", "content": _PROBE}, {"role": "user", "content": "A question."}]
    try:
        return _PROBE in template.render(turns)
    except Invalid:
        return False
