"""No chapter activates the arguments of a job, so jobs must refuse all that is newer."""

from dataclasses import replace
from types import SimpleNamespace

import numpy as np
import pytest

from compute.exact.parameters import write_parameters
from compute.exact.shard import make_shard, write_shard
from compute.jobs import run_job
from p2p_aios.codec import cbor, schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid
from p2p_aios.types.aggregation import Aggregation, AggregationRule
from p2p_aios.types.blob_checks import check_job
from p2p_aios.types.compute import (
    AggregateArguments,
    EvaluateArguments,
    JobKind,
    SubmitJob,
    TrainArguments,
)
from p2p_aios.types.model import ModelKind, ModelSpec, Objective, RecipeTerms, TrainingPlan

CLASSIFIER = ModelSpec(ModelKind.LOGISTIC, (3, 1))
REGRESSOR = ModelSpec(ModelKind.LINEAR, (3, 1), objective=Objective.REGRESSION)
RECIPE = ModelSpec(ModelKind.RECIPE, (3, 2), size=4, recipe=RecipeTerms(cid_of(b""), 4, True))
MODEL = write_parameters(np.arange(4, dtype=np.int32))
CLASSES, NUMBERS = (write_shard(make_shard(np.ones((1, 3)), np.array([y]))) for y in (1, 0.5))


def evaluation(model: ModelSpec) -> bytes:
    return schema.encode(EvaluateArguments(model))


def jobs() -> list[tuple[str, JobKind, list[bytes]]]:
    """For each: its error code or its output, its kind, and its arguments and inputs."""
    (fields,) = cbor.decode(evaluation(CLASSIFIER))
    with_default = cbor.encode([[*fields, int(Objective.CLASSIFICATION)]])
    mean = AggregateArguments(REGRESSOR, Aggregation(AggregationRule.MEAN), 100)
    training = TrainArguments(CLASSIFIER, replace(TrainingPlan(1, 1, 1), momentum=1))
    # The length of the outer array in two bytes instead of one.
    old_long, new_long = (b"\x98\x01" + evaluation(model)[1:] for model in (CLASSIFIER, REGRESSOR))
    return [
        ("schema_mismatch", JobKind.EVALUATE, [evaluation(REGRESSOR), MODEL, NUMBERS]),
        ("schema_mismatch", JobKind.EVALUATE, [evaluation(RECIPE), MODEL, CLASSES]),
        ("schema_mismatch", JobKind.EVALUATE, [with_default, MODEL, CLASSES]),
        ("schema_mismatch", JobKind.EVALUATE, [new_long, MODEL, NUMBERS]),
        ("cbor_not_canonical", JobKind.EVALUATE, [old_long, MODEL, CLASSES]),
        ("shard_malformed", JobKind.EVALUATE, [evaluation(CLASSIFIER), MODEL, NUMBERS]),
        ("schema_mismatch", JobKind.AGGREGATE, [schema.encode(mean), MODEL, MODEL]),
        ("schema_mismatch", JobKind.TRAIN, [schema.encode(training), MODEL]),
        ("831a00b172140101", JobKind.EVALUATE, [evaluation(CLASSIFIER), MODEL, CLASSES]),
    ]


def run(kind: JobKind, arguments: bytes, *inputs: bytes) -> str:
    try:
        return run_job(SimpleNamespace(kind=kind, arguments=arguments), inputs, object()).blob.hex()
    except Invalid as fault:
        return fault.code


def test_a_job_with_newer_arguments_fails() -> None:
    assert [run(kind, *blobs) for _, kind, blobs in jobs()] == [outcome for outcome, _, _ in jobs()]


def test_a_client_refuses_it_before_anybody_pays() -> None:
    inputs = (MODEL, NUMBERS)
    job = SubmitJob(JobKind.EVALUATE, tuple(map(cid_of, inputs)), evaluation(REGRESSOR), 1, 10, 0)
    with pytest.raises(Invalid, match="only a learning task can have a regression"):
        check_job(job, inputs)
