"""Runs jobs of the allowed kinds: takes input blobs, and returns an output blob.

Receipts contain a digest of this module and of all modules that it imports (`compute.receipts`). So
import only modules that are needed for the calculation. Each change of them changes the digest.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, Protocol

import numpy as np

from compute.exact.aggregation.aggregate import aggregate, next_model
from compute.exact.forward import TrailWatch
from compute.exact.parameters import read_model, read_update, write_parameters
from compute.exact.quantize import Int32s
from compute.exact.shard import read_shard
from compute.models.evaluate import evaluate
from compute.standing import score_standing
from compute.training.trainer import Trainer
from p2p_aios.codec import cbor, schema
from p2p_aios.codec.versions import FIRST_SCHEMA, version_of
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid, require
from p2p_aios.types.compute import (
    AggregateArguments,
    EvaluateArguments,
    JobKind,
    StandingArguments,
    TrainArguments,
)
from p2p_aios.types.learning import Verdict, refusal_code
from p2p_aios.types.model import check_model, count_classes


class Job(Protocol):
    """The fields of a job that determine its output, together with the inputs."""

    @property
    def kind(self) -> JobKind: ...

    @property
    def arguments(self) -> bytes: ...


@dataclass(frozen=True, slots=True)
class JobOutput:
    blob: bytes
    units: int
    """Amount of work. The unit depends on the kind of job."""


def run_job(
    job: Job, inputs: Sequence[bytes], trainer: Trainer | None, watch: TrailWatch | None = None
) -> JobOutput:
    """Run a job. Except for TRAIN, the same job and inputs always give the same output.

    trainer: only needed for TRAIN. watch: gets what the job calculates on its way to the output:
    the logits of all rows, or the part of each update in the new model. Not for TRAIN.

    Raises Invalid: `job_inputs`, `update_` and the name of a verdict, the codes of `schema.decode`
    for the arguments, the codes of the calculation itself, and `kind_not_allowed` for BATCH.
    """
    if job.kind is JobKind.TRAIN:
        return _train(job, inputs, trainer)
    if job.kind not in _REPEATABLE:
        raise Invalid("kind_not_allowed", "a part of a batch is no single calculation")
    return _REPEATABLE[job.kind](job, inputs, watch)


def _train(job: Job, inputs: Sequence[bytes], trainer: Trainer | None) -> JobOutput:
    trainer = require(trainer, "only a contributor can train")
    arguments = _decode(TrainArguments, job.arguments)
    check_model(arguments.model)
    (base,) = _take(inputs, 1)
    update = trainer.train(arguments.model, arguments.plan, read_model(base, arguments.model))
    rows = len(trainer.rows_for(arguments.model, None).y)
    return JobOutput(write_parameters(update), rows * arguments.plan.epochs)


def _evaluate(job: Job, inputs: Sequence[bytes], watch: TrailWatch | None) -> JobOutput:
    spec = _decode(EvaluateArguments, job.arguments).model
    check_model(spec)
    model, shard = _take(inputs, 2)
    rows = read_shard(shard, spec.layers[0], count_classes(spec))
    score = evaluate(spec, read_model(model, spec), rows, watch)
    return JobOutput(schema.encode(score), score.rows)


def _aggregate(job: Job, inputs: Sequence[bytes], watch: TrailWatch | None) -> JobOutput:
    arguments = _decode(AggregateArguments, job.arguments)
    check_model(arguments.model)
    if len(inputs) < 2:
        raise Invalid("job_inputs", "an aggregation needs a base and at least one update")
    updates: list[Int32s] = []
    for number, blob in enumerate(inputs[1:]):
        update = read_update(blob, arguments.model, arguments.update_limit)
        if isinstance(update, Verdict):
            name = update.name.lower().replace("_", " ")
            raise Invalid(refusal_code(update), f"update {number} is {name}; leave it out")
        updates.append(update)
    base = read_model(inputs[0], arguments.model)
    # The order of a job fixes its updates, so nobody can fit them to this seed.
    seed = sha256(job.arguments)
    combined = aggregate(arguments.aggregation, np.stack(updates), [1] * len(updates), seed)
    if watch is not None:
        watch(combined.parts())
    return JobOutput(write_parameters(next_model(base, combined.delta)), len(updates))


def _standing(job: Job, inputs: Sequence[bytes], watch: TrailWatch | None) -> JobOutput:
    _take(inputs, 0)
    seed = _decode(StandingArguments, job.arguments).seed
    score = score_standing(seed, watch)
    return JobOutput(schema.encode(score), score.rows)


def _decode[Arguments](kind: type[Arguments], encoded: bytes) -> Arguments:
    """Decode as a program does that knows only the first schema. Raises as `schema.decode`.

    The chain does not look into arguments, so nothing activates newer ones. A validator with an
    older program would audit such a job, find no output, and vote against an honest worker.
    """
    convert = schema.converter(kind)
    plain = cbor.decode_lenient(encoded, cbor.MESSAGE_BYTES_MAX)
    arguments = convert.from_plain(plain)
    # The two differ if a newer field is spelled out with its default.
    if version_of(arguments) > FIRST_SCHEMA or convert.to_plain(arguments) != plain:
        raise Invalid(
            "schema_mismatch",
            "a job cannot have a regression, a recipe, or other training than plain SGD; "
            "only a learning task can",
        )
    return schema.decode(kind, encoded)


def _take(inputs: Sequence[bytes], count: int) -> Sequence[bytes]:
    if len(inputs) != count:
        raise Invalid("job_inputs", f"{len(inputs)} inputs, but this kind of job needs {count}")
    return inputs


_REPEATABLE: Final = {
    JobKind.EVALUATE: _evaluate,
    JobKind.AGGREGATE: _aggregate,
    JobKind.STANDING: _standing,
}
"""The function for each kind of job whose output depends only on its inputs."""
