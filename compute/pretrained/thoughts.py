"""The thoughts in a chat to learn from, and what a template leaves out of such a chat."""

import re
from collections.abc import Iterator, Sequence
from typing import Final

from compute.pretrained.template import ChatMessage, ChatTemplate

THOUGHT: Final = "reasoning_content"
"""The key of a thought that stands beside its answer."""
THOUGHT_TAG: Final = re.compile("</?think>")
_END: Final = "</think>"


def has_thought(message: ChatMessage) -> bool:
    is_tagged = THOUGHT_TAG.search(message["content"]) is not None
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
        yield "thoughts are learned, but in AIOS this base answers with its thinking turned off"
    for text in texts:
        if text.strip() not in written:
            yield "the base's chat template drops or rewrites some messages"
        elif text not in written:
            yield "the base's chat template drops blanks around messages, such as a first indent"
