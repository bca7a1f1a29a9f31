"""Where the card of a folder of version 1 has other words. They serve only to verify such cards."""

from typing import Final

from compute.export.api import TrainedModel, describe_input
from compute.export.chain_api import (
    CardWords,
    ModelReview,
    TrainingWords,
    describe_use,
    fill_card,
    write_results,
)
from compute.export.descriptions import counted, describe_protection
from compute.export.manifest import ModelManifest
from compute.features.api import inputs_of
from compute.features.document import (
    CategoryFeature,
    Feature,
    FeaturesDocument,
    NumberLabel,
    TextFeature,
)
from compute.privacy.budget import DELTA, epsilon_for, qualify_epsilon
from p2p_aios.types.learning import Verdict
from p2p_aios.units import FIXED_ONE

CHECKS: Final = """\
`aios verify model FOLDER` checks these facts, the weights and their scores with the proofs in
`proofs.cbor`. It needs no node."""
SCOPE: Final = """
An ε counts only the updates of this task. It does not cover what a parent model or other first
weights had learned before, nor what features and test rows reveal."""


def write_first_card(review: ModelReview, model: TrainedModel, has_onnx: bool) -> str:
    use = describe_use(model, has_onnx, with_code=False)
    said = CardWords("", use, label(model.features), "", CHECKS, onnx_input, describe_training)
    return fill_card(review, model, has_onnx, said)


def warn_of_first_card(manifest: ModelManifest) -> list[str]:
    warnings = ["the card is of version 1, which names no weakness of a model"]
    if protection(manifest) != describe_protection(manifest):
        warnings.append("the ε on the card is no guarantee: the task gave none")
    return warnings


def describe_training(review: ModelReview) -> TrainingWords:
    manifest, proven = review.manifest, review.proven
    settled = [view for view in proven.rounds if view.score is not None]
    workers = {s.worker for view in settled for s in view.seats if s.verdict is Verdict.ACCEPTED}
    who, rounds = counted(len(workers), "contributor"), counted(len(settled), "round")
    return TrainingWords(
        summary=f"{who} trained it on an AIOS network, in {rounds}.",
        results=write_results(manifest, None, None),
        protection=protection(manifest),
        scope=SCOPE if manifest.protection and manifest.protection.noise else "",
    )


def protection(manifest: ModelManifest) -> str:
    asked = manifest.protection
    if asked is None or not asked.noise or manifest.guarantee is not None:
        return describe_protection(manifest)
    clip, noise = asked.clip / FIXED_ONE, asked.noise / FIXED_ONE
    epsilon = epsilon_for(noise, manifest.passes)
    worth = qualify_epsilon(epsilon)
    return f"clip {clip:g}, noise {noise:g}: ε = {epsilon:,.1f} (δ = {DELTA:g}) in this task{worth}"


def label(features: FeaturesDocument) -> tuple[str, str]:
    if isinstance(features.label, NumberLabel):
        return "regression", f"about {features.label.center} ± {features.label.scale}"
    return inputs_of(features).describe_label()


def onnx_input(feature: Feature) -> str:
    if isinstance(feature, CategoryFeature):
        return "string, empty if missing"
    if isinstance(feature, TextFeature):
        return (
            f"**prepare:** float32, rows × {feature.buckets}, with 1 at "
            f"`crc32(word) % {feature.buckets}` for each word in lower case, else 0"
        )
    return describe_input(feature)
