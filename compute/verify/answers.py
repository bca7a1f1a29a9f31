"""Calculates a disputed answer again, for a validator."""

from collections.abc import Sequence

from compute.answers.engine import Engine
from compute.exact.parameters import read_model
from compute.export.manifest import plain_features
from compute.export.model import AllowedFamily, TrainedModel
from compute.features.encoding import decode_features
from compute.features.model_fit import check_features_fit
from compute.models.recipe import under_learning
from p2p_aios.types.answers import AnswerFinding, AnswerRepeated, RepeatAnswer
from p2p_aios.types.gateway import Answered
from p2p_aios.types.model import model_documents, pretrained_of


def repeat_answer(asked: RepeatAnswer, inputs: Sequence[bytes]) -> Answered[AnswerRepeated]:
    """inputs: `asked.blobs`. Raises Invalid if this machine cannot run the model.

    That is no finding: an honest agent must not lose its bond for what a validator lacks.
    """
    blobs, spec = dict(zip(asked.blobs, inputs, strict=True)), asked.model
    if (base := pretrained_of(spec)) is not None:
        from compute.pretrained.bases import find_base

        find_base(base, asked.bases)
    given = asked.features
    features = (
        plain_features(spec) if given is None else decode_features(blobs[given], asked.learning)
    )
    check_features_fit(features, spec)
    family = AllowedFamily(spec, documents=tuple(blobs[cid] for cid in model_documents(spec)))
    with under_learning(asked.learning):
        family.tensors()  # refuses a recipe that names another base
    engine = Engine(TrainedModel(features, family, read_model(blobs[asked.weights], spec)))
    return Answered(AnswerRepeated(AnswerFinding(engine.answer(asked.question).digest)))
