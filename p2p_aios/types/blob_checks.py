"""Checks that the blobs of a task or job fit its model, before anybody pays for it.

These checks cover only shapes, counts and labels. They find the common mistakes, and do not need
numpy. Contributors and validators check every parameter and row (`compute`).
"""

import sys
from array import array
from collections.abc import Sequence
from typing import Any, Final

from p2p_aios.codec import cbor, schema
from p2p_aios.codec.versions import FIRST_SCHEMA, version_of
from p2p_aios.errors import Invalid
from p2p_aios.types.compute import JOB_FORMS, SubmitJob
from p2p_aios.types.fairness import columns_of
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.model import (
    PARAMETER_BYTES,
    ModelSpec,
    Objective,
    count_classes,
    count_parameters,
)

BYTES_MAX: Final = 64 << 20
NUMBER_SHARD: Final = 2
"""Version of a shard whose labels are numbers: int32 with 24 fractional bits."""


def check_task(task: SubmitTask, base: bytes, shard: bytes | None) -> None:
    """shard: the public test rows. None if the task has examiners.

    Raises Invalid as `check_parameters` and `check_shard`.
    """
    check_parameters(base, task.model, "the base")
    if shard is None:
        return
    rows = check_shard(shard, task.model, len(columns_of(task.fairness)))
    if rows != task.test_rows:
        raise Invalid(
            "shard_misshapen",
            f"the test shard has {rows} rows, but the task says {task.test_rows}",
        )


def check_job(job: SubmitJob, inputs: Sequence[bytes]) -> None:
    """Raises Invalid: `job_inputs`, the codes of `schema.decode` for the arguments, and as
    `check_parameters` and `check_shard`."""
    form = JOB_FORMS[job.kind]
    arguments = schema.decode(form.arguments, job.arguments)
    if version_of(arguments) > FIRST_SCHEMA:  # no worker runs it: see `compute.jobs`
        raise Invalid(
            "schema_mismatch",
            "only a learning task can have a regression, a recipe, or an optimizer with options",
        )
    least, most = form.parameters
    count = len(inputs) - form.shards
    if not least <= count <= most:
        kind = job.kind.name.lower()
        raise Invalid("job_inputs", f"{kind} needs {form.inputs}, not {len(inputs)} inputs")
    for number, blob in enumerate(inputs[:count]):
        check_parameters(blob, arguments.model, f"input {number}")
    for blob in inputs[count:]:
        check_shard(blob, arguments.model)


def check_parameters(blob: bytes, model: ModelSpec, name: str) -> None:
    """Check a base model, a model or an update. Raises Invalid: `model_malformed`,
    `model_misshapen`."""
    # [version, format, count, data]
    values = _fields(blob)
    if [*map(type, values)] != [int, int, int, bytes]:
        raise Invalid("model_malformed", f"{name} does not contain parameters")
    count, data = values[2:]
    wanted = count_parameters(model)
    if count != wanted or len(data) != PARAMETER_BYTES * wanted:
        layers = ",".join(map(str, model.layers))
        raise Invalid(
            "model_misshapen",
            f"{name} has {count} parameters, but the layers {layers} need {wanted}",
        )


def check_shard(blob: bytes, model: ModelSpec, sensitive: int = 0) -> int:
    """Check a test shard with so many sensitive columns. Returns its number of rows.

    Raises Invalid: `shard_malformed`, `shard_misshapen`, `shard_label_out_of_range`.
    """
    # [version, rows, columns, features, labels], and perhaps groups
    values, kinds = _fields(blob), [int, int, int, bytes, bytes]
    if [*map(type, values)] not in (kinds, [*kinds, bytes]) or values[5:] == [b""]:
        raise Invalid("shard_malformed", "this is not a test shard; `aios learn shard` makes one")
    version, rows, columns, _, labels, *groups = values
    if sum(map(len, groups)) != rows * sensitive:
        raise Invalid(
            "shard_misshapen", "the test shard was not made with the task's sensitive columns"
        )
    if columns != model.layers[0]:
        raise Invalid(
            "shard_misshapen",
            f"the test shard has {columns} columns, but the model needs {model.layers[0]}",
        )
    is_regression = model.objective is Objective.REGRESSION
    if (version == NUMBER_SHARD) != is_regression:
        found, wanted = ("classes", "numbers") if is_regression else ("numbers", "classes")
        raise Invalid(
            "shard_misshapen", f"the labels of the test shard are {found}; the model needs {wanted}"
        )
    if is_regression:
        return int(rows)
    highest, classes = _highest(labels), count_classes(model)
    if highest >= classes:
        raise Invalid(
            "shard_label_out_of_range",
            f"the test shard has rows of class {highest}, but the model only knows the classes "
            f"0 to {classes - 1}",
        )
    return int(rows)


def _fields(blob: bytes) -> list[Any]:
    """Empty if it is no list."""
    try:
        values = cbor.decode_lenient(blob, BYTES_MAX)
    except Invalid:
        return []
    return list(values) if isinstance(values, list | tuple) else []


def _highest(labels: bytes) -> int:
    """The highest label. Labels are little-endian uint32."""
    if not labels or len(labels) % 4:
        raise Invalid("shard_malformed", "the labels of the test shard are incomplete")
    values = array("I", labels)
    if sys.byteorder == "big":
        values.byteswap()
    return max(values)
