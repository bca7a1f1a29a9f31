"""Shows people how an answer came about. A hub's texts are shown whole, as their end may matter."""

import shutil
import sys
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any, Final

from rich.cells import chop_cells

from compute.answers.api import is_transformer
from compute.answers.receipts import ARITHMETIC_RECEIPT
from compute.answers.skills import Json, parse_object
from compute.sdk.answer_origins import AnswerOrigin
from p2p_aios.cli.agent.answers import show_call, show_value
from p2p_aios.cli.shell.names import named
from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.system.terminal import escape, say
from p2p_aios.types.learning import METRIC_ONE
from p2p_aios.types.pretrained import PretrainedBase

_COPIED: Final = ("model id", "signer")
"""People copy these, so they stay in one piece."""
_Rows = Iterator[tuple[str, str]]


def print_rows(rows: Sequence[tuple[str, str]]) -> None:
    """Print labels and texts. A terminal's own wrapping would let a long text forge a line."""
    indent = 2 + max(len(label) for label, _ in rows)
    room = max(2, shutil.get_terminal_size().columns - indent)
    for label, text in rows:
        lines = [escape(named(text) if label.startswith(("signer", "model")) else text)]
        if text and sys.stdout.isatty() and not label.startswith(_COPIED):
            lines = chop_cells(lines[0], room)
        say(label.ljust(indent) + lines[0], *(" " * indent + line for line in lines[1:]))


def question_rows(origin: AnswerOrigin, place: str = "") -> _Rows:
    """All that the model has read. place: the step that has asked this agent, such as ` 2.1`."""
    yield f"question{place}", show_value(origin.question)
    yield f"settings{place}", _describe_settings(origin.claim)
    before: Json = {}
    for number, step in enumerate(origin.steps, 1):
        own = f"{place}.{number}" if place else f" {number}"
        yield from _offer_rows(f"offer{own}", step.offer, before)
        if step.text:
            yield f"text{own}", step.text
        yield f"call{own}", show_call(step.tool, step.arguments)
        if step.answer is not None:
            yield from _agent_rows(step.answer, own)
            yield from question_rows(step.answer, own)
        yield f"result{own}", step.result
        before = step.offer
    if origin.steps or origin.offer:
        label = f"last offer{place}" if origin.steps or place else "offer"
        yield from _offer_rows(label, origin.offer, before)


def further_rows(origins: Sequence[AnswerOrigin]) -> _Rows:
    """The questions of an answer's other receipts, with what differs from the first."""
    first = set(question_rows(origins[0]))
    for origin in origins[1:]:
        for label, text in question_rows(origin):
            if label == "question" or (label, text) not in first:
                yield f"further {label}", text


def _agent_rows(origin: AnswerOrigin, place: str) -> _Rows:
    standing = "not registered"
    if (number := origin.claim["agent"]) is not None:
        standing = f"agent {number}{'' if origin.is_agent_proven else ', not checked'}"
    check = "gives this result again" if origin.is_recomputed else "only named, not confirmed"
    yield f"made by{place}", f"{origin.claim['name']} ({standing})"
    yield f"signer{place}", origin.signer
    yield f"model{place}", f"{origin.model} ({check})"
    yield f"model id{place}", origin.model_id


def _describe_settings(claim: Json) -> str:
    settings = [f"skill {claim['skill']}"]
    if claim["skill"] in ("chat", "complete"):
        settings.append(f"seed {claim['seed']}")
    if threshold := int(claim["threshold"]):
        settings.append(f"a classifier abstains below {threshold / METRIC_ONE:g}")
    if rule := claim.get("embedding"):
        settings.append(f"rule {show_value(rule)}")
    if claim.get("base") and is_transformer(schema.from_json(PretrainedBase, claim["base"])):
        settings.append(f"exact pass {claim.get('arithmetic', 1)}")
    version = int(claim["version"])
    rules = version if version < ARITHMETIC_RECEIPT else version - 1
    return ", ".join([*settings, f"version {rules} of answers"])


def _offer_rows(label: str, offer: Json, before: Json) -> _Rows:
    rules = dict(offer)
    if not (tools := rules.pop("tools", None)):
        yield label, "no tools"
    elif tools == before.get("tools"):
        yield label, "the same tools"
    else:
        for tool in tools if isinstance(tools, list) else [tools]:
            yield label, show_value(_with_open_schema(tool))
    if rules:
        yield label, show_value(rules)


def _with_open_schema(tool: Any) -> Any:
    """A receipt has the schema as a text, in which escapes could disguise a word."""
    match tool:
        case {"name": name, "parameters": str(text), **rest}:
            with suppress(Invalid):
                return {"name": name, **rest, "parameters": parse_object(text, "a schema")}
    return tool
