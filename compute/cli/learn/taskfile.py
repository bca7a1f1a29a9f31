"""Reads learning tasks from TOML or JSON files, with amounts in AIOS and decimal rates."""

import textwrap
from dataclasses import dataclass, fields, replace
from decimal import Decimal
from enum import IntEnum
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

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
from p2p_aios.types.model import ModelSpec
from p2p_aios.types.request import BLOB_BYTES_MAX
from p2p_aios.units import parse_amount

if TYPE_CHECKING:
    from compute.features.document import FeaturesDocument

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

# For tables with named columns, write these two lines instead of base_file and test_shard_file:
# features = "features.json"  # from `aios learn features`; the base model follows from it
# test_file = "test.csv"      # test rows as a table; they become public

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
_FILES: Final = {"base_file": "base", "test_shard_file": "test_shard", "test_file": "test_shard"}
"""Keys that name a file, and the field of the task that gets its CID."""


@dataclass(frozen=True, slots=True)
class TaskDraft:
    task: SubmitTask
    uploads: tuple[bytes, ...]
    """Content of the files that the task names. They are uploaded before the task."""
    features: "FeaturesDocument | None" = None
    """How tables become the inputs of its model. The chain does not know them."""


def read_task(file: Path) -> TaskDraft:
    """Read a task file.

    Raises Invalid: `task_file_unreadable`, `task_malformed`, `amount_malformed`,
    `number_malformed`, `model_misshapen`, `features_misfit`, and as `read_blob_file`,
    `read_features` and `read_rows`.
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
    features = None
    if "features" in values:
        from compute.features.document import read_features

        features = read_features(folder / str(values.pop("features")))
    uploads = _take_blobs(values, folder, features)
    is_base_derived = features is not None and "base" not in values
    if is_base_derived:
        values["base"] = format_cid(cid_of(b""))  # until the model is known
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
    if features is not None:
        from compute.export.manifest import check_features_fit

        check_features_fit(features, task.model)
        if is_base_derived:
            uploads.append(_derive_base(task.model, features))
            task = replace(task, base=cid_of(uploads[-1]))
    for blob in uploads:
        if cid_of(blob) == task.base:
            check_parameters(blob, task.model, "the base")
        elif check_shard(blob, task.model) != task.test_rows:
            raise Invalid("task_malformed", "test_rows is not the number of rows in the test shard")
    return TaskDraft(task, tuple(uploads), features)


def _take_blobs(
    values: dict[str, Any], folder: Path, features: "FeaturesDocument | None"
) -> list[bytes]:
    """The content of the files that a task names. In `values`, their CIDs take their place."""
    blobs = []
    for key, name in _FILES.items():
        if key not in values:
            continue
        keys = [name, *(other for other in _FILES if _FILES[other] == name)]
        if sum(other in values for other in keys) > 1:
            raise Invalid("task_malformed", f"use either {' or '.join(keys)}")
        path = folder / str(values.pop(key))
        blobs.append(_shard_of(path, features) if key == "test_file" else read_blob_file(path))
        values[name] = format_cid(cid_of(blobs[-1]))
        if name == "test_shard":
            values.setdefault("test_rows", _count_rows(blobs[-1]))
    return blobs


def _shard_of(table: Path, features: "FeaturesDocument | None") -> bytes:
    from compute.cli.learn.features import read_rows
    from compute.exact.shard import make_shard, write_shard
    from p2p_aios.tables.options import TableOptions

    if features is None:
        raise Invalid("task_malformed", 'test_file needs features = "features.json"')
    rows = read_rows(features, table, TableOptions())
    return write_shard(make_shard(rows.x, rows.y))


def _derive_base(model: ModelSpec, features: "FeaturesDocument") -> bytes:
    from compute.exact.parameters import write_parameters
    from compute.models.initial import initial_parameters

    if model.module:
        raise Invalid("task_malformed", "a PyTorch module needs base_file, from `aios learn base`")
    return write_parameters(initial_parameters(model, features.cid))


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
