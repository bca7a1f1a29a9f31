"""Calculates a disputed answer again, for a validator."""

from collections.abc import Sequence
from dataclasses import replace

from compute.answers.api import Engine, open_blobs
from p2p_aios.types.answers import AnswerFinding, AnswerRepeated, RepeatAnswer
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
    question = replace(asked.question, input=asked.question.input + asked.rest)
    return Answered(AnswerRepeated(AnswerFinding(engine.answer(question).digest)))
