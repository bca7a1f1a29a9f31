"""Which answers need version 2. All others are signed as version 1, which AIOS 0.12 can check."""

from dataclasses import replace
from typing import Final

from compute.answers.skills import Json
from p2p_aios.types.answers import (
    CHAT_TOKENS_MAX,
    EMBEDDED_TOKENS_MAX,
    INPUT_BYTES_MAX,
    ModelQuestion,
    Skill,
)
from p2p_aios.types.pretrained import Pooling

_ADDED_ARGUMENTS: Final = {Skill.CHAT: ("stop", "logprobs"), Skill.EMBED: ("truncate",)}


def find_addition(question: ModelQuestion, input: Json) -> str | None:
    """What version 1 would refuse before it counts tokens. input: as its skill has read it."""
    if question.skill is Skill.COMPLETE:
        return "the skill `complete`"
    if len(question.input) > INPUT_BYTES_MAX:
        return f"an input of more than {INPUT_BYTES_MAX:,} bytes"
    added = _ADDED_ARGUMENTS.get(question.skill, ())
    return next((f"`{name}`" for name in added if name in input), None)


def oldest_question(question: ModelQuestion, input: Json, output: Json) -> ModelQuestion:
    """The question in version 1, if that gives the same output. Else it stays as it is."""
    is_same = find_addition(question, input) is None
    if question.skill is Skill.CHAT:
        is_same &= output["input_tokens"] + output["output_tokens"] <= CHAT_TOKENS_MAX
    elif (rule := question.embedding) is not None:
        is_whole = "is_cut" not in output and output["input_tokens"] <= EMBEDDED_TOKENS_MAX
        is_same &= is_whole and rule.pooling is Pooling.MEAN and rule.normalizes
    return replace(question, version=1, embedding=None) if is_same else question
