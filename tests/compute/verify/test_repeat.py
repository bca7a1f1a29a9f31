"""A validator that repeats a job learns more than its output. So it cannot have copied that."""

import numpy as np
import pytest

from compute.exact.parameters import write_parameters
from compute.jobs import run_job
from compute.verify.panel import repeat_job
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.types.aggregation import Aggregation, AggregationRule
from p2p_aios.types.compute import AggregateArguments, JobKind, StandingArguments
from p2p_aios.types.job_work import JobRepeated, RepeatJob
from p2p_aios.types.model import ModelKind, ModelSpec
from p2p_aios.units import ZERO_HASH, Amount

SPEC = ModelSpec(ModelKind.LOGISTIC, (3, 1))


def repeat(job: RepeatJob, *inputs: bytes) -> JobRepeated:
    found = repeat_job(job, inputs).answer
    assert found.output == cid_of(run_job(job, inputs, None).blob)
    return found


def test_the_trail_does_not_depend_on_the_machine(monkeypatch: pytest.MonkeyPatch) -> None:
    arguments = schema.encode(StandingArguments(ZERO_HASH, Amount(0)))
    job = RepeatJob(JobKind.STANDING, (), arguments)
    found = repeat(job)
    assert found.trail.hex() == "9ce0cc0a01452811a1102bbe4a6e314e27a652354d30d920798b6779634e2fe3"
    monkeypatch.setattr("compute.exact.forward.BATCH_CELLS_MAX", 1000)
    assert repeat(job) == found


def test_the_trail_of_an_aggregation_tells_more_than_the_new_model() -> None:
    limits = AggregateArguments(SPEC, Aggregation(AggregationRule.MEAN), 100)
    job = RepeatJob(JobKind.AGGREGATE, (), schema.encode(limits))
    base, one, two = (write_parameters(np.full(4, value, np.int32)) for value in (7, 10, 20))
    first, second = repeat(job, base, one, two), repeat(job, base, two, one)
    assert first.output == second.output
    assert first.trail != second.trail
