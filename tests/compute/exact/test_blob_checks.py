"""What is compared before a task is paid for agrees with what its readers find later."""

from dataclasses import replace
from typing import Any

import numpy as np
import pytest

from compute.exact.parameters import write_parameters
from compute.exact.shard import LABEL_MAX, Shard, make_shard, read_shard, write_shard
from compute.models.initial import initial_parameters
from compute.verify.judge import judge
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid, Trait
from p2p_aios.types.blob_checks import check_job, check_task
from p2p_aios.types.compute import EvaluateArguments, JobKind, SubmitJob
from p2p_aios.types.learning_work import JudgeRound
from p2p_aios.types.model import Activation, ModelKind, ModelSpec
from p2p_aios.units import ZERO_HASH, Amount

SPEC = ModelSpec(ModelKind.MLP, (3, 4, 2), Activation.RELU)
BASE = write_parameters(initial_parameters(SPEC, b""))


def shard(rows: int = 5, columns: int = 3, highest: int = 1) -> bytes:
    return write_shard(make_shard(np.ones((rows, columns)), np.full(rows, highest)))


FAULTS: dict[str, tuple[bytes, bytes, str]] = {
    "no shard": (BASE, BASE, "shard_malformed"),
    "garbage": (BASE, b"garbage", "shard_malformed"),
    "columns": (BASE, shard(columns=4), "shard_misshapen"),
    "rows": (BASE, shard(rows=6), "shard_misshapen"),
    "labels": (BASE, shard(highest=2), "shard_label_out_of_range"),
    "another model": (
        write_parameters(np.zeros(7, np.int32)),
        shard(),
        "model_misshapen",
    ),
    "no model": (b"garbage", shard(), "model_malformed"),
}


@pytest.mark.parametrize(("base", "rows", "code"), FAULTS.values(), ids=FAULTS)
def test_what_no_panel_could_score_is_refused_beforehand(
    make_task: Any, base: bytes, rows: bytes, code: str
) -> None:
    task = replace(make_task(SPEC, base, rows), test_rows=5)
    with pytest.raises(Invalid) as caught:
        check_task(task, base, rows)
    assert caught.value.code == code
    # A panel that meets it all the same says that the task is unfit.
    asked = JudgeRound(task, cid_of(base), (), (), (cid_of(rows),), ZERO_HASH, cid_of(base), None)
    with pytest.raises(Invalid) as judged:
        judge(asked, {cid_of(base): base, cid_of(rows): rows})
    assert judged.value.has(Trait.UNFIT)


def test_what_fits_passes(make_task: Any) -> None:
    check_task(replace(make_task(SPEC, BASE, shard()), test_rows=5), BASE, shard())


def test_a_job_takes_the_inputs_of_its_kind() -> None:
    arguments = schema.encode(EvaluateArguments(SPEC))
    names = (cid_of(BASE), cid_of(shard()))
    job = SubmitJob(JobKind.EVALUATE, names, arguments, Amount(1), 9)
    check_job(job, [BASE, shard()])
    for inputs, code in (
        ([BASE], "job_inputs"),
        ([BASE, shard(columns=4)], "shard_misshapen"),
        ([shard(), BASE], "model_malformed"),
    ):
        with pytest.raises(Invalid) as caught:
            check_job(job, inputs)
        assert caught.value.code == code


@pytest.mark.parametrize(("rows", "columns"), [(1, 1), (2, 1 << 20)])
def test_the_reader_reads_what_the_writer_writes(rows: int, columns: int) -> None:
    made = Shard(np.zeros((rows, columns), np.int32), np.full(rows, LABEL_MAX))
    read = read_shard(write_shard(made), columns, LABEL_MAX + 1)
    assert read.features.shape == (rows, columns)


@pytest.mark.parametrize("columns", [0, (1 << 20) + 1])
def test_the_writer_refuses_what_no_reader_takes(columns: int) -> None:
    with pytest.raises(Invalid) as caught:
        write_shard(Shard(np.zeros((1, columns), np.int32), np.zeros(1, np.int64)))
    assert caught.value.code == "shard_malformed"
