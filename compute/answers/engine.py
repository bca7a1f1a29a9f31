"""Answers the questions to one model, in steps. No answer depends on what else is in a step."""

from collections import defaultdict
from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final, cast

import numpy as np

from compute.answers.decisions import list_odd_values
from compute.answers.skills import (
    BatchSkill,
    Json,
    ModelSkill,
    ReadQuestion,
    canonical,
    parse_object,
)
from compute.export.model import TrainedModel
from compute.models.registry import load_part
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid
from p2p_aios.types.agents import AgentKind
from p2p_aios.types.answers import ModelQuestion, Skill
from p2p_aios.types.pretrained import PretrainedBase
from p2p_aios.units import Hash

if TYPE_CHECKING:
    from compute.answers.chat import ChatSkill, RunningChat
    from compute.answers.embedding import EmbedSkill

_KINDS: Final = {Skill.DECIDE: AgentKind.DECISION, Skill.RECOMMEND: AgentKind.RECOMMENDATION}


@dataclass(frozen=True, slots=True)
class EngineStep:
    """What a step has done for one question. It is the last one if it has an output or a fault."""

    piece: str = ""
    """New text of a chat."""
    output: Json | None = None
    digest: Hash | None = None
    """Of the output."""
    fault: tuple[str, str, Json] | None = None
    """Code, message and details of an Invalid. As a tuple, it can come from another process."""
    odd_values: tuple[Json, ...] = ()
    """Of the input. They are no part of the output."""

    def require(self) -> "EngineStep":
        """Raises its fault."""
        if self.fault is not None:
            raise Invalid(*self.fault[:2], **self.fault[2])
        return self


def skills_of(model: TrainedModel | PretrainedBase) -> dict[Skill, ModelSkill]:
    """The first one answers a plain message."""
    if isinstance(model, PretrainedBase):
        from compute.answers.language import pretrained_skills

        skills = pretrained_skills(model)
    else:
        skills = load_part(model.family.registered(model.features).skills)(model)
    return {own.skill: own for own in skills}


def kind_of(skills: Mapping[Skill, ModelSkill]) -> AgentKind:
    return _KINDS.get(next(iter(skills)), AgentKind.LANGUAGE)


def schemas_of(skills: Mapping[Skill, ModelSkill]) -> Json:
    """The chain has the hash of this."""
    return {
        skill.name.lower(): {"input": own.input_schema, "output": own.output_schema}
        for skill, own in skills.items()
    }


def require_skill(skills: Mapping[Skill, ModelSkill], skill: Skill) -> ModelSkill:
    """Raises Invalid(`skill_missing`)."""
    if skill not in skills:
        own = " and ".join(each.name.lower() for each in skills)
        raise Invalid("skill_missing", f"this agent cannot {skill.name.lower()}; it can {own}")
    return skills[skill]


class Engine:
    """Use it from one thread at a time."""

    def __init__(self, model: TrainedModel | PretrainedBase) -> None:
        """Loads all that it needs. So a later Invalid is the fault of a question.

        Raises as `ModelFamily.outputs` and `find_base`.
        """
        self._skills, self._model = skills_of(model), model
        self._chats: dict[int, RunningChat] = {}
        if Skill.CHAT in self._skills:
            _ = self._chatting.opening
        elif isinstance(model, TrainedModel):
            model.family.outputs(model.parameters, np.zeros((1, model.features.width), np.int32))
        if Skill.EMBED in self._skills:
            cast("EmbedSkill", self._skills[Skill.EMBED]).encoder.embed([[0]])

    @property
    def _chatting(self) -> "ChatSkill":
        return cast("ChatSkill", self._skills[Skill.CHAT])

    def step(
        self, added: Mapping[int, ModelQuestion], dropped: Collection[int] = ()
    ) -> dict[int, EngineStep]:
        """Questions have numbers, and canonical inputs. Only a chat takes several steps."""
        steps: dict[int, EngineStep] = {}
        batches: dict[Skill, dict[int, ReadQuestion]] = defaultdict(dict)
        for number in dropped:
            self._chats.pop(number, None)
        for number, question in added.items():
            try:
                skill = require_skill(self._skills, question.skill)
                asked = ReadQuestion(question, skill.read(parse_object(question.input, "an input")))
                if question.skill is Skill.CHAT:
                    self._chats[number] = self._chatting.begin(asked)
                else:
                    batches[question.skill][number] = asked
            except Invalid as fault:
                steps[number] = _refusal(fault)
        for kind, batch in batches.items():
            steps |= _answer(cast(BatchSkill, self._skills[kind]), batch)
        decided = batches[Skill.DECIDE].items()
        if rows := {number: asked.arguments for number, asked in decided if steps[number].output}:
            lists = list_odd_values(cast(TrainedModel, self._model).features, list(rows.values()))
            for number, odd in zip(rows, lists, strict=True):
                steps[number] = replace(steps[number], odd_values=tuple(odd))
        return steps | self._advance() if self._chats else steps

    def answer(self, question: ModelQuestion) -> EngineStep:
        """The last step of a single question, whose input may be any bytes."""
        try:
            canonical(parse_object(question.input, "an input"))
        except Invalid as fault:
            return _refusal(fault)
        step = self.step({0: question}).get(0)
        while step is None or not (step.digest or step.fault):
            step = self.step({}).get(0)
        return step

    def _advance(self) -> dict[int, EngineStep]:
        told = {number: len(chat.text) for number, chat in self._chats.items()}
        self._chatting.advance(list(self._chats.values()))
        steps = {}
        for number, length in told.items():
            chat = self._chats[number]
            if chat.output is not None:
                steps[number] = _result(chat.output, self._chats.pop(number).text[length:])
            elif len(chat.text) > length:
                steps[number] = EngineStep(chat.text[length:])
        return steps


def _answer(skill: BatchSkill, batch: dict[int, ReadQuestion]) -> dict[int, EngineStep]:
    """An unfit question fails alone: the batch is halved until it is found."""
    try:
        return dict(zip(batch, map(_result, skill.answer(list(batch.values()))), strict=True))
    except Invalid as fault:
        if len(batch) == 1:
            return dict.fromkeys(batch, _refusal(fault))
    pairs, half = list(batch.items()), len(batch) // 2
    return _answer(skill, dict(pairs[:half])) | _answer(skill, dict(pairs[half:]))


def _result(output: Json, piece: str = "") -> EngineStep:
    return EngineStep(piece, output, sha256(canonical(output)))


def _refusal(fault: Invalid) -> EngineStep:
    return EngineStep(fault=(fault.code, fault.message, fault.details))
