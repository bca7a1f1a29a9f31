"""Lays open all that has shaped an answer, down to the agents behind its steps.

A receipt proves what a model gives for an input. But the hub picks the model and writes the input,
so a true receipt can have an answer that the hub has dictated. Only its reader can judge that.
"""

from collections.abc import Iterator
from dataclasses import dataclass, fields
from typing import Final

from compute.answers.api import (
    DEFAULT_OPTIONS,
    OFFERING,
    WRITING,
    AnswerReceipt,
    ToolStep,
    asked_input,
    is_transformer,
    read_steps,
)
from compute.answers.skills import Json
from compute.exact.transformer import GGUF_VERSIONS
from p2p_aios.codec.cid import format_cid
from p2p_aios.crypto.keys import address_of, format_address
from p2p_aios.tables.names import quoted
from p2p_aios.types.answers import Skill

HUB_TOKENS: Final = "the tokens of the text; with its tokenizer in --model, they are checked"


@dataclass(frozen=True, slots=True)
class StepOrigin:
    """A call of a tool. It has the model, the seed and the options of the answer that follows."""

    offer: Json
    """The `tools` with their schemas, `tool_choice` and `parallel_tool_calls`."""
    text: str
    """What the model has written before the call."""
    tool: str
    arguments: str
    result: str
    answer: "AnswerOrigin | None"
    """Of the agent that was the tool."""


@dataclass(frozen=True, slots=True)
class AnswerOrigin:
    """Who has answered what, as the receipt states it. Nothing is shortened."""

    model: str
    """Its name. Only `model_id` identifies it."""
    model_id: str
    """The id of a pretrained model, or the CID of trained weights."""
    signer: str
    chain: str
    claim: Json
    """As in the receipt, with the agent's `name` and number, the `seed` and the `threshold`."""
    question: Json
    """With all options, but without the tools, and without what the steps have added."""
    steps: tuple[StepOrigin, ...]
    offer: Json
    """As that of a step, for the answer itself. Empty if the model could call nothing."""
    is_recomputed: bool = False
    """Whether this model has given the same answer again."""
    is_agent_proven: bool = False
    """Whether the chain shows that the signer is the registered agent."""

    def to_json(self) -> Json:
        """Not by `asdict`, for which a hub can nest a question too deeply."""
        steps = [
            _fields_of(step) | {"answer": step.answer.to_json() if step.answer else None}
            for step in self.steps
        ]
        return _fields_of(self) | {"steps": steps}


def read_origin(receipt: AnswerReceipt) -> AnswerOrigin:
    """Unfold a receipt whose steps follow from each other."""
    claim, offer = receipt.claim, _offer_of(receipt)
    if claim.base is not None:
        place = "from a GGUF file" if claim.arithmetic in GGUF_VERSIONS else "from a folder"
        model, model_id = f"pretrained: {claim.base.name or place}", claim.base.id.hex()
        if not is_transformer(claim.base):
            model = "from a file"
    else:
        model = f"model {claim.model}" if claim.model else "trained, without a record"
        model_id = format_cid(claim.weights)
    return AnswerOrigin(
        model,
        model_id,
        format_address(address_of(receipt.signed.signer)),
        receipt.signed.chain.hex(),
        receipt.to_json()["claim"],
        {name: value for name, value in asked_input(receipt).items() if name not in offer},
        tuple(map(_read_step, read_steps(receipt))),
        offer,
    )


def list_choices(receipt: AnswerReceipt) -> tuple[str, ...]:
    """Name by what the hub may have steered. No long text of the hub gets into these phrases."""
    options = dict.fromkeys(option for own in receipt.batch for option in _list_options(own))
    asked = [f"unless the caller has asked for it, {', '.join(options)}"] if options else []
    tokens = [HUB_TOKENS] if any(own.has_hub_tokens for own in receipt.batch) else []
    return (*asked, *tokens, *_list_step_choices(read_origin(receipt), ""))


def _fields_of(origin: AnswerOrigin | StepOrigin) -> Json:
    return {field.name: getattr(origin, field.name) for field in fields(origin)}


def _read_step(step: ToolStep) -> StepOrigin:
    answer = read_origin(step.answer) if step.answer else None
    offer, text = _offer_of(step.receipt), step.receipt.output["text"]
    return StepOrigin(offer, text, step.tool, step.arguments, step.result, answer)


def _offer_of(receipt: AnswerReceipt) -> Json:
    if receipt.claim.skill is not Skill.CHAT:  # A table may have a column `tools`.
        return {}
    offer = {name: receipt.input[name] for name in OFFERING if name in receipt.input}
    return {"tool_choice": "auto", "parallel_tool_calls": True} | offer if offer else {}


def _list_options(receipt: AnswerReceipt) -> Iterator[str]:
    """What makes a question to a language model more than one plain message."""
    if receipt.claim.skill not in WRITING:
        return
    input, defaults = asked_input(receipt), DEFAULT_OPTIONS[receipt.claim.skill]
    match input.get("messages"):
        case None | [{"role": "user"}]:
            pass
        case _:
            yield "the system prompt or earlier messages"
    names = ("schema", "stop", *defaults, *(() if receipt.steps else OFFERING))
    yield from (f"`{name}`" for name in names if input.get(name) != defaults.get(name))
    if input.get("temperature"):
        yield "the seed, of which it can try many"


def _list_step_choices(origin: AnswerOrigin, outer: str) -> Iterator[str]:
    for number, step in enumerate(origin.steps, 1):
        place = f"{outer}{number}"
        yield f"the offer of step {place}, whose tools and schemas can dictate the call"
        if (inner := step.answer) is not None:
            yield f"the agent behind {quoted(step.tool)} in step {place}: model {inner.model_id}"
            if inner.offer and not inner.steps:
                yield f"the tools that this agent has read in step {place}"
            yield from _list_step_choices(inner, f"{place}.")
