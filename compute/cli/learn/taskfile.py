"""Reads learning tasks from TOML or JSON files, with amounts in AIOS and decimal rates."""

import textwrap
from dataclasses import dataclass, fields
from decimal import Decimal
from enum import IntEnum
from pathlib import Path
from typing import Any, Final

from p2p_aios.cli.blob.files import read_blob_file
from p2p_aios.cli.shell.scales import PARAMETER_ONE, RATE_ONE, to_scaled
from p2p_aios.codec import cbor, schema
from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.documents import (
    FileMalformed,
    FileMissing,
    FileUnreadable,
    decode_text,
    parse_json,
    parse_toml,
    read_file,
)
from p2p_aios.errors import Invalid
from p2p_aios.types.aggregation import DEFAULT_AGGREGATION, AggregationRule, Preparation
from p2p_aios.types.fitting import check_parameters, check_shard
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.request import BLOB_BYTES_MAX
from p2p_aios.units import parse_amount

FILE_BYTES_MAX: Final = 1 << 20
LINE_CHARACTERS: Final = 96
DEFAULTS: Final[dict[str, Any]] = {
    "update_limit": 8,
    "seats": 16,
    "updates_min": 1,
    "commit_blocks": 60,
    "reveal_blocks": 20,
    "attest_blocks": 40,
    "bond": "1",
    "examiners": [],
    "momentum": 0,
    "data": None,
    "aggregation": schema.to_json(DEFAULT_AGGREGATION),
}
_EXAMPLE: Final = """\
# A learning task for `aios learn submit`. Amounts are in AIOS. There are two blocks per second.

rounds = 20
budget = "1000"               # payment for all accepted updates; locked until the end
base_file = "base.bin"        # base model, from `aios learn base`; or a CID: base = "bafk..."
test_shard_file = "test.bin"  # test shard, from `aios learn shard`; or a CID and the number of
                              # rows: test_shard = "bafk..." and test_rows = 360

# Instead of a public test shard: offers of secret test rows, from at least three examiners. Then
# test_rows is the sum of their rows in a round. `aios learn offer ID` shows an offer.
examiners = []

# You can leave these out. The values are the defaults.
seats = {seats}                    # largest number of contributors in a round
updates_min = {updates_min}               # with fewer accepted updates, a round gives no new model
update_limit = {update_limit}              # largest change of a parameter in one update
momentum = {momentum}                  # share of a contributor's last update in its next one
bond = "{bond}"                    # locked by each contributor, and lost if its update is refused
commit_blocks = {commit_blocks}            # time limit for training, in blocks
reveal_blocks = {reveal_blocks}            # time limit for revealing the updates
attest_blocks = {attest_blocks}            # time limit for the validators

# How updates become one. You can leave this out, too. Rules:
# {rules}.
# Preparations change the updates before the rule sees them, in the order that you give:
# {preparations}.
[aggregation]
rule = "{aggregation[rule]}"
preparations = {aggregation[preparations]}
hostile = {aggregation[hostile]}                   # number of hostile contributors to withstand
bucket_size = {aggregation[bucket_size]}               # only for bucketing: updates in a bucket
clip_norm = {aggregation[clip_norm]}                 # only for clipping: largest norm of an update

[model]
kind = "mlp"                  # or "linear", with two layers: inputs and outputs;
                              # or "logistic", for two classes: inputs and 1;
                              # or "torch", for a PyTorch module: see the guide
layers = [64, 64, 10]
activation = "relu"           # or "sigmoid"

[plan]                        # how each contributor trains in a round
epochs = 4                    # passes over its rows
batch = 16                    # rows per step
learning_rate = 0.05

# [data]                      # datasets of others on which the contributors train: `aios data show`
# datasets = ["3f9c..."]
# purpose = "research"        # or "health_research", or "commercial"
# promises = []               # conditions of the owners that you will keep
"""
_BLOBS: Final = ("base", "test_shard")


@dataclass(frozen=True, slots=True)
class TaskDraft:
    task: SubmitTask
    uploads: tuple[bytes, ...]
    """Content of the files that the task names. They are uploaded before the task."""


def read_task(file: Path) -> TaskDraft:
    """Read a task file.

    Raises Invalid: `task_file_unreadable`, `task_malformed`, `amount_malformed`,
    `number_malformed`, `model_misshapen`, and as `read_blob_file`.
    """
    try:
        text = decode_text(read_file(file, FILE_BYTES_MAX))
    except (FileMissing, FileUnreadable) as fault:
        raise Invalid("task_file_unreadable", str(fault)) from None
    except FileMalformed as fault:
        raise Invalid("task_file_unreadable", f"{file}: {fault}") from None
    try:
        is_json = file.suffix == ".json" or text.lstrip().startswith("{")
        document = (parse_json if is_json else parse_toml)(text, Decimal)
    except FileMalformed as fault:
        raise Invalid("task_malformed", f"{file}: {fault}") from None
    if not isinstance(document, dict):
        raise Invalid("task_malformed", f"{file} contains no task")
    return build_task(document, file.parent)


def example_task() -> str:
    """The text of a task file with all fields, comments and defaults."""
    return _EXAMPLE.format(
        **DEFAULTS, rules=_names(AggregationRule), preparations=_names(Preparation)
    )


def build_task(document: dict[str, Any], folder: Path) -> TaskDraft:
    """Create a task from the values of a file. Paths are relative to `folder`."""
    values = {**DEFAULTS, **document}
    uploads = []
    for name in _BLOBS:
        if f"{name}_file" in document:
            if name in document:
                raise Invalid("task_malformed", f"use either {name} or {name}_file")
            blob = read_blob_file(folder / str(values.pop(f"{name}_file")))
            uploads.append(blob)
            values[name] = format_cid(cid_of(blob))
            if name == "test_shard":
                values.setdefault("test_rows", _count_rows(blob))
    if values["examiners"]:
        values.setdefault("test_shard", None)
    names = [field.name for field in fields(SubmitTask)]
    missing = [name for name in names if name not in values]
    unknown = [name for name in values if name not in names]
    if missing or unknown:
        fault = f"missing {missing[0]!r}" if missing else f"unknown {unknown[0]!r}"
        raise Invalid("task_malformed", f"{fault}; `aios learn example` shows a complete task")
    in_units = _in_units(values)
    try:
        task = schema.from_json(SubmitTask, in_units)
    except Invalid as fault:
        raise Invalid("task_malformed", fault.message) from None
    for blob in uploads:
        if cid_of(blob) == task.base:
            check_parameters(blob, task.model, "the base")
        elif check_shard(blob, task.model) != task.test_rows:
            raise Invalid("task_malformed", "test_rows is not the number of rows in the test shard")
    return TaskDraft(task, tuple(uploads))


def _names(kinds: type[IntEnum]) -> str:
    names = ", ".join(kind.name.lower() for kind in kinds)
    return "\n# ".join(textwrap.wrap(names, LINE_CHARACTERS))


def _count_rows(shard: bytes) -> int:
    """Raises Invalid(`shard_malformed`)."""
    try:
        # The format is [version, rows, columns, features, labels]. Only the rows matter here.
        return int(cbor.decode_lenient(shard, BLOB_BYTES_MAX)[1])
    except (Invalid, TypeError, ValueError, LookupError):
        raise Invalid(
            "shard_malformed", "the file is not a test shard; `aios learn shard` makes one"
        ) from None


def _in_units(values: dict[str, Any]) -> dict[str, Any]:
    units = dict(values)
    for name in ("budget", "bond"):
        units[name] = str(parse_amount(str(values[name])))
    units["update_limit"] = to_scaled(values["update_limit"], PARAMETER_ONE, "update_limit")
    units["momentum"] = to_scaled(values["momentum"], RATE_ONE, "momentum")
    if isinstance(values["aggregation"], dict):
        chosen = {**DEFAULTS["aggregation"], **values["aggregation"]}
        chosen["clip_norm"] = to_scaled(chosen["clip_norm"], PARAMETER_ONE, "aggregation.clip_norm")
        units["aggregation"] = chosen
    if isinstance(values["model"], dict):
        units["model"] = {"activation": "relu", "module": "", "size": 0, **values["model"]}
    if isinstance(values["data"], dict):
        units["data"] = {"promises": [], **values["data"]}
    if isinstance(values["plan"], dict) and "learning_rate" in values["plan"]:
        rate = to_scaled(values["plan"]["learning_rate"], RATE_ONE, "plan.learning_rate")
        units["plan"] = {**values["plan"], "learning_rate": rate}
    return units
