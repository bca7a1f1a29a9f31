"""Answers the questions to one model, in steps. No answer depends on what else is in a step."""

import logging
from collections import defaultdict
from collections.abc import Collection, Mapping
from copy import copy
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final, cast

import numpy as np

from compute.answers.decisions import list_odd_values
from compute.answers.formats import OpenedModel
from compute.answers.skills import (
    BatchSkill,
    Json,
    ModelSkill,
    ReadQuestion,
    canonical,
    parse_object,
)
from compute.exact import transformer
from compute.export.api import TrainedModel
from compute.models.registry import load_part
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import AiosError, Invalid, Trait, Unavailable
from p2p_aios.system.memory import require_memory
from p2p_aios.types.agents import AgentKind
from p2p_aios.types.answers import ANSWER_VERSION, ModelQuestion, Skill
from p2p_aios.types.pretrained import PretrainedBase
from p2p_aios.units import Hash

if TYPE_CHECKING:
    from compute.answers.chat import ChatSkill, WritingSkill
    from compute.answers.writing import AnswerWriter
    from compute.pretrained.api import Pretrained

WRITING: Final = (Skill.CHAT, Skill.COMPLETE)
"""These skills draw by a seed, and their answers come in pieces."""
_KINDS: Final = {Skill.DECIDE: AgentKind.DECISION, Skill.RECOMMEND: AgentKind.RECOMMENDATION}
log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class EngineStep:
    """What a step has done for one question. It is the last one if it has an output or a fault."""

    piece: str = ""
    """New text of a chat or a completion."""
    output: Json | None = None
    digest: Hash | None = None
    """Of the output."""
    fault: tuple[str, str, Json] | None = None
    """Code, message and details of an Invalid. As a tuple, it can come from another process."""
    odd_values: tuple[Json, ...] = ()
    """Of the input. They are no part of the output."""
    is_unavailable: bool = False
    """Whether the fault lies with this machine instead, and says nothing about the question."""
    thought: str = ""
    """New text of the thought of a chat. It comes before the piece."""

    def require(self) -> "EngineStep":
        """Raises its fault."""
        if self.fault is not None and self.is_unavailable:
            raise Unavailable(*self.fault[:2], Trait.FULL, **self.fault[2])
        if self.fault is not None:
            raise Invalid(*self.fault[:2], **self.fault[2])
        return self


def skills_of(
    model: OpenedModel | TrainedModel | PretrainedBase,
    version: int = ANSWER_VERSION,
    arithmetic: int = transformer.VERSION,
) -> dict[Skill, ModelSkill]:
    """Make the skills of a model. The first one answers a plain message.

    version: as `ModelQuestion.version`.
    arithmetic: the version of the exact pass for a `PretrainedBase`. Others know their own.
    """
    if isinstance(model, OpenedModel):
        skills = model.list_skills()
    elif isinstance(model, PretrainedBase):
        from compute.answers.language import pretrained_skills

        skills = pretrained_skills(model, arithmetic)
    else:
        skills = load_part(model.family.registered(model.features).skills)(model)
    return _in_version({own.skill: own for own in skills}, version)


def _in_version(newest: Mapping[Skill, ModelSkill], version: int) -> dict[Skill, ModelSkill]:
    skills = {skill: copy(own) if hasattr(own, "version") else own for skill, own in newest.items()}
    for own in skills.values():
        if hasattr(own, "version"):
            own.version = version
    for skill in WRITING:
        if version < 5 and skill in skills:
            skills[skill] = cast("ChatSkill", skills[skill]).in_version_4()
    if version < 3 and Skill.CHAT in skills:
        skills[Skill.CHAT] = cast("ChatSkill", skills[Skill.CHAT]).in_version_2()
    return _first_version(skills) if version == 1 else skills


def _first_version(skills: Mapping[Skill, ModelSkill]) -> dict[Skill, ModelSkill]:
    def without(schema: Json, names: Collection[str]) -> Json:
        kept = {name: own for name, own in schema["properties"].items() if name not in names}
        return schema | {"properties": kept}

    first: dict[Skill, ModelSkill] = {
        skill: copy(own) for skill, own in skills.items() if skill is not Skill.COMPLETE
    }
    for own in first.values():
        if added := getattr(own, "added", ()):
            own.input_schema = without(own.input_schema, added)
            own.output_schema = without(own.output_schema, added)
    return first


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


def load_weights(skill: ModelSkill) -> None:
    """Call its method `load`, if it has one, so that a later Invalid is the fault of a question."""
    if (load := getattr(skill, "load", None)) is not None:
        load()


class Engine:
    """Use it from one thread at a time."""

    def __init__(
        self,
        model: OpenedModel | TrainedModel | PretrainedBase,
        arithmetic: int = transformer.VERSION,
        draft: "Pretrained | None" = None,
    ) -> None:
        """Loads all that it needs. So a later Invalid is the fault of a question.

        arithmetic: as in `skills_of`. draft: a draft model, which is used if it fits this one.
        Raises as `ModelFamily.outputs` and `find_base`.
        """
        self._skills, self._model = skills_of(model, arithmetic=arithmetic), model
        self._writer: AnswerWriter | None = None
        if writing := [self._skills[skill] for skill in WRITING if skill in self._skills]:
            self._writer = _open_writer(cast("WritingSkill", writing[0]), draft)
            _ = cast("WritingSkill", writing[-1]).pretrained
        elif isinstance(model, TrainedModel):
            model.family.outputs(model.parameters, np.zeros((1, model.features.width), np.int32))
        for own in self._skills.values():
            load_weights(own)
        self._versions = {
            version: _in_version(self._skills, version) for version in range(1, ANSWER_VERSION + 1)
        }

    def step(
        self,
        added: Mapping[int, ModelQuestion],
        dropped: Collection[int] = (),
        callers: Mapping[int, bytes] | None = None,
    ) -> dict[int, EngineStep]:
        """Questions have numbers, and canonical inputs. Only `WRITING` takes several steps.

        callers: of the added questions whose attention cache is kept for a next turn.
        After Unavailable(`weights_damaged`), only a new engine can answer.
        """
        steps: dict[int, EngineStep] = {}
        batches: dict[tuple[Skill, int], dict[int, ReadQuestion]] = defaultdict(dict)
        if writer := self._writer:
            for number in dropped:
                writer.release(number)
        for number, question in added.items():
            try:
                skill = require_skill(self._versions[question.version], question.skill)
                asked = ReadQuestion(question, skill.read(parse_object(question.input, "an input")))
                if writer and question.skill in WRITING:
                    writer.answers[number] = cast("WritingSkill", skill).begin(asked)
                    writer.answers[number].caller = (callers or {}).get(number)
                else:
                    batches[question.skill, question.version][number] = asked
            except (Invalid, Unavailable) as fault:
                # A template that breaks its limits does so for this question alone.
                if isinstance(fault, Unavailable) and not fault.has(Trait.UNFIT):
                    raise
                steps[number] = _refusal(fault)
        decided: list[tuple[int, ReadQuestion]] = []
        for (kind, version), batch in batches.items():
            steps |= _answer(cast(BatchSkill, self._versions[version][kind]), batch)
            if kind is Skill.DECIDE:
                decided += batch.items()
        rows = {number: asked.arguments for number, asked in decided if steps[number].output}
        if rows and isinstance(self._model, TrainedModel):
            lists = list_odd_values(self._model.features, list(rows.values()))
            for number, odd in zip(rows, lists, strict=True):
                steps[number] = replace(steps[number], odd_values=tuple(odd))
        return steps | _advance(writer) if writer and writer.answers else steps

    def answer(self, question: ModelQuestion) -> EngineStep:
        """The last step of a single question, whose input may be any bytes. Raises Unavailable."""
        try:
            canonical(parse_object(question.input, "an input"))
        except Invalid as fault:
            return _refusal(fault)
        step = self.step({0: question}).get(0)
        while step is None or not (step.digest or step.fault):
            step = self.step({}).get(0)
        return step.require() if step.is_unavailable else step


def _open_writer(skill: "WritingSkill", draft: "Pretrained | None") -> "AnswerWriter":
    """A draft model that does not load is left out, since the answers are the same without it."""
    from compute.answers.drafts.choosing import describe_misfit
    from compute.pretrained.api import is_in_memory

    drafters = None
    if draft is not None and not describe_misfit(draft, skill.pretrained):
        try:
            both = 0 if is_in_memory(draft) else draft.weights_bytes
            both += 0 if skill.is_in_memory else skill.pretrained.weights_bytes
            require_memory(both, "the model with its draft model", "choose a smaller draft model")
            drafters = skill.open_drafters(draft)
        except (AiosError, OSError, MemoryError) as fault:
            log.warning("the draft model is left out: %s", str(fault) or type(fault).__name__)
    return skill.open_writer(drafters)


def _advance(writer: "AnswerWriter") -> dict[int, EngineStep]:
    told = {n: (len(own.thought_text), len(own.text)) for n, own in writer.answers.items()}
    writer.advance()
    steps = {}
    for number, (thought_chars, text_chars) in told.items():
        answer = writer.answers[number]
        thought, piece = answer.thought_text[thought_chars:], answer.text[text_chars:]
        # The text that a step has written before a fault goes out first, and the fault after it.
        if answer.fault is not None and not (thought or piece):
            steps[number] = _refusal(answer.fault)
            writer.release(number)
        elif answer.output is not None:
            steps[number] = replace(_result(answer.output, piece), thought=thought)
            writer.release(number)
        elif thought or piece:
            steps[number] = EngineStep(piece, thought=thought)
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


def _refusal(fault: Invalid | Unavailable) -> EngineStep:
    told = fault.code, fault.message, fault.details
    return EngineStep(fault=told, is_unavailable=isinstance(fault, Unavailable))
