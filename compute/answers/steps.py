"""The steps of an agent that uses tools itself, as its last receipt holds them.

A step is an object. `receipt` is the ordinary receipt of the model's answer that calls one tool,
and `result` is the text that the model then got. If the tool is an agent, `answer` is its receipt.
The next input is the one before, with two more messages: the call, and its result.
"""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any, Final

from compute.answers.receipts import AnswerReceipt, parse_receipt
from compute.answers.skills import TOKENS, Json, canonical, parse_object
from compute.answers.thinking import THINKING, THOUGHT
from compute.answers.tools import is_about_tools
from p2p_aios.errors import Invalid
from p2p_aios.types.answers import Skill

STEPS_MAX: Final = 16
DEPTH_MAX: Final = 2
"""An agent that was reached through so many others runs no tool. That ends every circle."""
DEPTH_HEADER: Final = "aios-depth"
DEPTH_KEY: Final = "aios/depth"
"""They tell the next hub the depth: in HTTP, and in the `_meta` of MCP."""
OFFERING: Final = ("tools", "tool_choice", "parallel_tool_calls")
"""The arguments of a chat that the hub sets in each step."""
DEFAULT_OPTIONS: Final[dict[Skill, Json]] = {
    Skill.CHAT: {"max_tokens": 256, "temperature": 0, "top_p": 1},
    Skill.COMPLETE: {"max_tokens": 16, "temperature": 0, "top_p": 1},
    Skill.RECOMMEND: {"top": 5},
}
"""What an agent adds to the arguments of a call. Receipts depend on them."""


@dataclass(frozen=True, slots=True)
class ToolStep:
    receipt: AnswerReceipt
    """Of the model's call."""
    result: str
    answer: AnswerReceipt | None = None
    """Of the agent that was the tool. Without one, nothing proves the result."""

    @property
    def tool(self) -> str:
        return str(self.receipt.output["tool_calls"][0]["name"])

    @property
    def arguments(self) -> str:
        return str(self.receipt.output["tool_calls"][0]["arguments"])

    @property
    def next_messages(self) -> list[Json]:
        output = self.receipt.output
        call = {"role": "assistant", "content": output["text"], "tool_calls": output["tool_calls"]}
        return [
            *self.receipt.input["messages"],
            call | ({THOUGHT: output[THOUGHT]} if output.get(THOUGHT) else {}),
            {"role": "tool", "name": self.tool, "content": self.result},
        ]

    def to_json(self) -> Json:
        answer = {} if self.answer is None else {"answer": self.answer.to_json()}
        return {"receipt": self.receipt.to_json(), "result": self.result, **answer}


def read_steps(receipt: AnswerReceipt) -> list[ToolStep]:
    """They are not checked yet. Raises as `parse_receipt`."""
    if len(receipt.steps) > STEPS_MAX:
        raise Invalid("receipt_malformed", f"an answer has at most {STEPS_MAX} steps")
    return [_read_step(step) for step in receipt.steps]


def asked_input(receipt: AnswerReceipt) -> Json:
    """The input without the messages that its steps have added. The chain must be unbroken."""
    if not receipt.steps:
        return receipt.input
    return receipt.input | {"messages": receipt.steps[0]["receipt"]["input"]["messages"]}


def find_breaks(receipt: AnswerReceipt, depth: int = 0) -> list[str]:
    """Empty if all steps are signed, and lead from a caller's question to this receipt."""
    if not receipt.steps:
        return []
    if depth > DEPTH_MAX:
        return ["more agents have asked each other than a hub allows"]
    try:
        steps = read_steps(receipt)
    except Invalid as fault:
        return [f"a step is malformed: {fault.message}"]
    breaks = []
    if has_results(steps[0].receipt.input):
        breaks.append("a step is missing: the first one already has the result of a tool")
    if "tool_calls" in receipt.output:
        breaks.append("a step is missing: the answer still calls a tool")
    following = [*(step.receipt for step in steps[1:]), receipt]
    for number, (step, after) in enumerate(zip(steps, following, strict=True), 1):
        faults = [*_compare_next(step, after), *compare_answer(step, depth)]
        breaks += [f"step {number}: {why}" for why in faults]
    return breaks


def compare_answer(step: ToolStep, depth: int) -> list[str]:
    """Empty unless the other agent's receipt is false, or not about this call and its result."""
    if (answer := step.answer) is None:
        return []
    if faults := answer.find_forgeries() or find_breaks(answer, depth + 1):
        return [f"in the other agent's receipt, {why}" for why in faults]
    differences = {
        "another agent has answered than was called": answer.claim.name != step.tool,
        "the other agent was asked something else": not _was_asked(answer, step.arguments),
        "the other agent has given another result": result_of(answer) != step.result,
    }
    return [why for why, is_so in differences.items() if is_so]


def has_results(input: Json) -> bool:
    """Whether a chat has calls of tools, or their results, among its messages."""
    messages = input.get("messages")
    return isinstance(messages, list) and any(map(is_about_tools, messages))


def without_offer(chat: Json) -> Json:
    return {name: value for name, value in chat.items() if name not in OFFERING}


def read_depth(told: object) -> int:
    """Of a request. A caller that lies can only keep tools from running."""
    return next((depth for depth in range(DEPTH_MAX + 1) if told in (depth, str(depth))), 0)


def question_for(skill: Skill, arguments: Json) -> Json:
    """What an agent is asked when a model calls it. A chat gets one `message`."""
    if skill is Skill.CHAT:
        return {"messages": [{"role": "user", "content": arguments.get("message")}]}
    return arguments


def result_of(answer: AnswerReceipt) -> str:
    """What a model is told of another agent's answer. Receipts depend on every word of it."""
    if isinstance(text := answer.output.get("text"), str):
        return text
    with suppress(LookupError, TypeError, ValueError):
        return _tell_decision(answer.output)
    return canonical(answer.output).decode()


def _tell_decision(output: Json) -> str:
    """A class in words, because a small model only repeats JSON."""
    if output["abstained"]:
        told = "no decision, because the model is too unsure."
    else:
        told = f'the decision is "{output["decision"]}"'
        if reasons := [own["feature"] for own in output.get("reasons", ()) if own["effect"] > 0]:
            told += f", mainly because of {reasons[0]}"
        told += f", with a probability of {_tell_probability(output['probability'])}."
    if unknown := output.get("unknown_values"):
        told += f" The model has not learned the value of {', '.join(unknown)}."
    if output.get("truncated"):
        told += " The model has read only the beginning of the text."
    return told


def _tell_probability(probability: float) -> str:
    """Rounding must not make a model seem certain."""
    told = f"{probability:.1%}"
    return {"100.0%": "more than 99.9%", "0.0%": "less than 0.1%"}.get(told, told)


def _read_step(step: Json) -> ToolStep:
    match step:
        case {
            "receipt": {
                "input": {"messages": list()},
                "output": {"text": str(), "tool_calls": [{"name": str(), "arguments": str()}]},
            } as receipt,
            "result": str(result),
            **rest,
        } if rest.keys() <= {"answer"}:
            answer = _read_inner(rest["answer"]) if rest else None
            return ToolStep(_read_inner(receipt), result, answer)
    raise Invalid("receipt_malformed", "a step has the `receipt` of one call, and its `result`")


def _read_inner(value: Any) -> AnswerReceipt:
    if (receipt := parse_receipt(value)).envelope is not None:
        raise Invalid("receipt_malformed", "a step has receipts, and not whole answers")
    return receipt


def _compare_next(step: ToolStep, after: AnswerReceipt) -> Iterator[str]:
    own = step.receipt
    yield from own.find_forgeries()
    claim = replace(after.claim, input=own.claim.input, output=own.claim.output, steps=None)
    is_same = replace(after.signed, claim=claim, signature=own.signed.signature) == own.signed
    if not is_same or claim.skill is not Skill.CHAT:
        yield "it has another agent, model, height or seed than the next one"
    if after.input.get("messages") != step.next_messages:
        yield "the next input is not this one with its call and its result"
    names = (own.input.keys() | after.input.keys()) - {"messages", *OFFERING}
    names |= after.input.keys() & {"tools"}  # An answer that may call nothing has none.
    if any(own.input.get(name) != after.input.get(name) for name in names):
        yield "the next input has other tools or options"


def _was_asked(answer: AnswerReceipt, arguments: str) -> bool:
    """With an option of its own, such as a schema, a hub could dictate the other agent's answer."""
    skill, input = answer.claim.skill, asked_input(answer)
    if "tool_calls" in answer.output:
        return False
    if skill is Skill.CHAT:  # It may have its own tools, and think as its operator has set it.
        input = {name: own for name, own in without_offer(input).items() if name not in THINKING}
    elif answer.has_hub_tokens:
        input = {name: value for name, value in input.items() if name != TOKENS}
    try:
        asked = question_for(skill, parse_object(arguments, "the arguments"))
        return canonical(input) == canonical(DEFAULT_OPTIONS.get(skill, {}) | asked)
    except Invalid:
        return False
