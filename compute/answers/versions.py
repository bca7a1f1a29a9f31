"""Which version an answer needs. It is signed as the oldest one, which older programs can check."""

from dataclasses import replace
from typing import Final

from compute.answers import tools
from compute.answers.samplers import SAMPLERS
from compute.answers.skills import Json, ModelSkill
from compute.answers.thinking import without_thinking
from p2p_aios.errors import Invalid
from p2p_aios.types.answers import (
    CHAT_TOKENS_MAX,
    EMBEDDED_TOKENS_MAX,
    INPUT_BYTES_MAX,
    ModelQuestion,
    Skill,
)
from p2p_aios.types.pretrained import Pooling

_ADDED_ARGUMENTS: Final = {Skill.CHAT: ("stop", "logprobs"), Skill.EMBED: ("truncate",)}


def limit_question(question: ModelQuestion, input: Json, version: int) -> ModelQuestion:
    """The question for an agent with a bond, whose chain judges answers up to this version.

    input: as its skill has read it. Raises Invalid(`answer_undisputable`).
    """
    pooling = "its model's own pooling" if question.embedding else None
    additions = {3: _added_in_3(question, input), 2: pooling or _added_in_2(question, input)}
    for needed, addition in additions.items():
        if addition and needed > version:
            raise undisputable(addition, needed)
    return replace(question, version=min(question.version, version))


def undisputable(addition: str, needed: int) -> Invalid:
    return Invalid(
        "answer_undisputable",
        f"this agent has a bond, and an answer with {addition} cannot be disputed until "
        f"its chain adopts version {needed} of `agents`",
    )


def in_version_4(given: Json) -> Json:
    """The arguments of a chat or a completion, without those that version 5 adds."""
    return {name: own for name, own in without_thinking(given).items() if name not in SAMPLERS}


def _differs_in_4(question: ModelQuestion, input: Json, skill: ModelSkill | None) -> bool:
    # Also with only results of tools, since all steps of an agent have one version.
    if _added_in_3(question, input):
        return True
    differs = getattr(skill, "differs_in_4", None)
    return differs is not None and differs(input)


def _added_in_3(question: ModelQuestion, input: Json) -> str | None:
    return tools.find_addition(input) if question.skill is Skill.CHAT else None


def _added_in_2(question: ModelQuestion, input: Json) -> str | None:
    """What version 1 would refuse before it counts tokens."""
    if question.skill is Skill.COMPLETE:
        return "the skill `complete`"
    if len(question.input) > INPUT_BYTES_MAX:
        return f"an input of more than {INPUT_BYTES_MAX:,} bytes"
    added = _ADDED_ARGUMENTS.get(question.skill, ())
    return next((f"`{name}`" for name in added if name in input), None)


def oldest_question(
    question: ModelQuestion,
    input: Json,
    output: Json,
    is_pretrained: bool = False,
    skill: ModelSkill | None = None,
) -> ModelQuestion:
    """The question in the oldest version that gives the same output.

    Pretrained models answer since version 2, and their heads since version 3.
    """
    differs = getattr(skill, "differs_in_5", None)
    if question.version >= 5 and differs is not None and differs(input, output):
        return question
    question = replace(question, version=min(question.version, 4))
    if question.version == 4 and _differs_in_4(question, input, skill):
        return question
    question = replace(question, version=min(question.version, 3))
    has_head = is_pretrained and question.skill in (Skill.CLASSIFY, Skill.RERANK)
    if has_head or _added_in_3(question, input):
        return question
    question = replace(question, version=min(question.version, 2))
    is_same = not is_pretrained and _added_in_2(question, input) is None
    if question.skill is Skill.CHAT:
        is_same &= output["input_tokens"] + output["output_tokens"] <= CHAT_TOKENS_MAX
    elif (rule := question.embedding) is not None:
        is_whole = "is_cut" not in output and output["input_tokens"] <= EMBEDDED_TOKENS_MAX
        is_same &= is_whole and rule.pooling is Pooling.MEAN and rule.normalizes
    return replace(question, version=1, embedding=None) if is_same else question
