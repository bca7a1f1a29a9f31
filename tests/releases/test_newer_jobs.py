"""Validators with the released program audit jobs. So jobs must not know what is newer."""

import json
from dataclasses import replace

import numpy as np
import pytest

from compute.exact.parameters import write_parameters
from compute.exact.shard import make_shard, write_shard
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
from tests.releases.old_program import TODAY, Program

CLASSIFIER = ModelSpec(ModelKind.LOGISTIC, (3, 1))
REGRESSOR = ModelSpec(ModelKind.LINEAR, (3, 1), objective=Objective.REGRESSION)
RECIPE = ModelSpec(ModelKind.RECIPE, (3, 2), size=4, recipe=RecipeTerms(cid_of(b""), 4, True))
MODEL = write_parameters(np.arange(4, dtype=np.int32))
CLASSES, NUMBERS = (write_shard(make_shard(np.ones((1, 3)), np.array([y]))) for y in (1, 0.5))
RUN = """
import json, sys
from types import SimpleNamespace
from compute.jobs import run_job
from p2p_aios.errors import Invalid
from p2p_aios.types.compute import JobKind

for kind, *blobs in json.loads(sys.argv[1]):
    arguments, *inputs = map(bytes.fromhex, blobs)
    try:
        job = SimpleNamespace(kind=JobKind(kind), arguments=arguments)
        print(run_job(job, inputs, trainer=object()).blob.hex())
    except Invalid as fault:
        print(fault.code)
"""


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


def outcomes(program: Program) -> list[str]:
    listed = [[kind, *(blob.hex() for blob in blobs)] for _, kind, blobs in jobs()]
    return program.run("-c", RUN, json.dumps(listed)).split()


def test_a_job_with_newer_arguments_fails() -> None:
    assert outcomes(TODAY) == [outcome for outcome, _, _ in jobs()]


def test_the_release_fails_in_the_same_way(released: Program) -> None:
    assert outcomes(released) == [outcome for outcome, _, _ in jobs()]


def test_a_client_refuses_it_before_anybody_pays() -> None:
    inputs = (MODEL, NUMBERS)
    job = SubmitJob(JobKind.EVALUATE, tuple(map(cid_of, inputs)), evaluation(REGRESSOR), 1, 10, 0)
    with pytest.raises(Invalid, match="only a learning task can have a regression"):
        check_job(job, inputs)
