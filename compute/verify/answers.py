"""Calculates a disputed answer again, for a validator."""

from collections.abc import Sequence
from contextlib import closing
from dataclasses import replace
from typing import Any, cast

from compute.answers.api import Engine, load_brought, open_blobs
from p2p_aios.errors import Invalid
from p2p_aios.types.answers import (
    AnswerFinding,
    AnswerRepeated,
    ModelQuestion,
    RepeatAnswer,
    RepeatBrought,
)
from p2p_aios.types.gateway import Answered
from p2p_aios.types.model import model_documents, pretrained_of


def repeat_answer(asked: RepeatAnswer, inputs: Sequence[bytes]) -> Answered[AnswerRepeated]:
    """inputs: `asked.blobs`. Raises Invalid if this machine cannot run the model.

    That is no finding: an honest agent must not lose its bond for what a validator lacks.
    """
    blobs, spec = dict(zip(asked.blobs, inputs, strict=True)), asked.model
    if (base := pretrained_of(spec)) is not None:
        from compute.pretrained.api import find_base

        find_base(base, asked.bases)
    features = blobs[asked.features] if asked.features else None
    documents = [blobs[cid] for cid in model_documents(spec)]
    engine = Engine(open_blobs(spec, blobs[asked.weights], features, documents, asked.learning))
    return _answer(engine, asked.question, asked.rest)


def repeat_brought(asked: RepeatBrought, inputs: Sequence[bytes]) -> Answered[AnswerRepeated]:
    """inputs: the model's blobs. Raises as `repeat_answer`, and Unavailable if the sandbox fails.

    A model that does not load is a finding only in its trial, which costs no bond.
    """
    try:
        # An ONNX model has `close`, which frees the memory of its sandbox at once.
        with closing(cast(Any, load_brought(asked.model, tuple(inputs)))) as model:
            engine = Engine(model)
            if asked.question is None:
                return Answered(AnswerRepeated(AnswerFinding(asked.model.id)))
            return _answer(engine, asked.question, asked.rest)
    except Invalid:
        if asked.question is not None:
            raise
        return Answered(AnswerRepeated(AnswerFinding(None)))


def _answer(engine: Engine, question: ModelQuestion, rest: bytes) -> Answered[AnswerRepeated]:
    step = engine.answer(replace(question, input=question.input + rest))
    return Answered(AnswerRepeated(AnswerFinding(step.digest)))
