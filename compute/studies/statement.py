"""What the sites of a training state about its model, if all agree that it may be published."""

from fractions import Fraction
from math import ceil
from typing import Final

from compute.exact.parameters import write_parameters
from compute.features.api import encode_features
from compute.studies.result import StudyResult
from compute.studies.training.outcome import unpack_outcome
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.hashing import sha256
from p2p_aios.types.learning import METRIC_ONE, Metric
from p2p_aios.types.model_records import ModelStatement, StatedResults
from p2p_aios.types.privacy import DELTA_ONE, Guarantee
from p2p_aios.types.studies import StudyId
from p2p_aios.units import FIXED_ONE

STATED_METRICS: Final = ("auc", "accuracy", "r2", "rmse", "mae", "log_loss", "brier")


def state_model(
    study: StudyId, result: StudyResult, result_salt: bytes
) -> tuple[ModelStatement, list[bytes]]:
    """The statement, and the blobs that it names. It does not show the salt of the result."""
    model = unpack_outcome(result)
    weights, features = write_parameters(model.parameters), encode_features(model.features)
    stated = StatedResults(study, _metrics(result), _guarantee(result))
    salt = sha256(b"model statement" + result_salt)
    statement = ModelStatement(model.family.spec, cid_of(weights), cid_of(features), stated, salt)
    return statement, [weights, features, *model.family.documents]


def _metrics(result: StudyResult) -> tuple[Metric, ...]:
    """Without those that are hidden, or too large for a record."""
    rows = result.tables["metrics"].records() if "metrics" in result.tables else []
    estimates = {row["metric"]: row["estimate"] for row in rows}
    return tuple(
        Metric(name, round(value * METRIC_ONE))
        for name in STATED_METRICS
        if isinstance(value := estimates.get(name), int | float) and abs(value) < 1e12
    )


def _guarantee(result: StudyResult) -> Guarantee | None:
    if result.facts.get("epsilon") is None:
        return None
    epsilon, delta = (Fraction(str(result.facts[name])) for name in ("epsilon", "delta"))
    return Guarantee(ceil(epsilon * FIXED_ONE), ceil(delta * DELTA_ONE))
