"""How a model marks its thoughts, and what a template leaves out of a chat to learn from."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

from compute.pretrained.template import ChatMessage, ChatTemplate
from p2p_aios.errors import Invalid

THOUGHT: Final = "reasoning_content"
"""The key of a thought that stands beside its answer."""
_END: Final = "</think>"
THOUGHT_TAGS: Final = ("<think>", _END)
"""Those of a chat to learn from."""
_STYLES: Final = (
    (*THOUGHT_TAGS, ""),
    ("<|channel>", "<channel|>", "thought\n"),
    ("[THINK]", "[/THINK]", ""),
    ("<seed:think>", "</seed:think>", ""),
)
"""The opening, the closing and the label. Receipts of version 5 depend on this list."""


@dataclass(frozen=True, slots=True)
class Thinking:
    """How a model that can think is asked to. Raises Invalid(`sampling_malformed`)."""

    is_on: bool | None = None
    """None: it thinks if it has a budget, or if its template has no switch."""
    budget: int | None = None
    """After so many tokens, its thought is ended for it."""

    def __post_init__(self) -> None:
        if not isinstance(self.is_on, bool | None):
            raise Invalid("sampling_malformed", "is_on must be True, False or None")
        if self.budget is not None and (type(self.budget) is not int or self.budget < 0):
            raise Invalid("sampling_malformed", "the budget of a thought must be an int from 0 on")

    @property
    def is_asked(self) -> bool:
        return bool(self.budget) if self.is_on is None else self.is_on

    def switch(self, template: ChatTemplate) -> ChatTemplate:
        if self.is_on is None and not self.is_asked:
            return template
        return replace(template, skips_thinking=not self.is_asked, asks_thinking=self.is_asked)


@dataclass(frozen=True, slots=True)
class ThoughtMarks:
    """The tokens around a thought."""

    opening: int
    closing: int
    label: str
    """What the model writes between the opening and the thought itself."""
    names: Sequence[str]
    has_switch: bool
    """Whether its template reads `enable_thinking`."""


def find_thought_marks(template: ChatTemplate, added: Mapping[int, str]) -> ThoughtMarks | None:
    """The marks that the vocabulary has as tokens, if the template names one of them."""
    numbers = {name: number for number, name in added.items()}
    source = template.source + template.tool_source
    for opening, closing, label in _STYLES:
        if {opening, closing} <= numbers.keys() and (opening in source or closing in source):
            tokens = numbers[opening], numbers[closing]
            return ThoughtMarks(*tokens, label, (opening, closing), template.has_switch)
    return None


def has_thought(message: ChatMessage) -> bool:
    is_tagged = any(tag in message["content"] for tag in THOUGHT_TAGS)
    return message["role"] == "assistant" and (is_tagged or bool(message.get(THOUGHT)))


def describe_dropped(template: ChatTemplate, messages: Sequence[ChatMessage]) -> Iterator[str]:
    """Say what of these messages the template does not write. Raises as `ChatTemplate.render`."""
    marked, texts, signs = [], [], {}
    for number, message in enumerate(messages):
        own, text = dict(message), message["content"]
        # A thought's own words could also stand elsewhere in the chat.
        sign = f"\ufdd1{number}\ufdd1"
        if has_thought(message) and message.get(THOUGHT):
            own[THOUGHT] = signs[number] = sign
        elif has_thought(message) and _END in text:
            own["content"], signs[number] = text.replace(_END, sign + _END, 1), sign
            text = text.partition(_END)[2].lstrip("\n")
        marked.append(own)
        texts.append(text)
    written = template.render(marked, is_open=False)
    for number in (number for number, sign in signs.items() if sign not in written):
        if messages[number].get(THOUGHT) and THOUGHT not in template.source:
            yield (
                f"the base's chat template has no place for `{THOUGHT}`, so these thoughts are not "
                "learned; write them into the answers"
            )
        elif number < len(messages) - 1:
            yield (
                "the base's chat template drops the thoughts of earlier answers, so they are not "
                "learned; end a chat after each answer with a thought"
            )
        else:
            yield "the base's chat template drops thoughts, so they are not learned"
    if template.skips_thinking and any(sign in written for sign in signs.values()):
        yield (
            "thoughts are learned, but this base answers with its thinking turned off, unless a "
            "chat has `enable_thinking`"
        )
    for text in texts:
        if text.strip() not in written:
            yield "the base's chat template drops or rewrites some messages"
        elif text not in written:
            yield "the base's chat template drops blanks around messages, such as a first indent"
