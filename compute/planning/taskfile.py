"""Reads learning tasks from TOML or JSON files, with amounts in AIOS and decimal rates.

Numpy and Arrow are imported where they are used: a task of blobs needs neither.
"""

from collections.abc import Callable
from dataclasses import MISSING, dataclass, fields, replace
from decimal import Decimal
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, TypeVar

from compute.planning.masking import count_seats, read_masking, with_masking
from compute.planning.mitigation import with_fairness
from compute.planning.protection import parse_protection
from compute.planning.tables import OnWarning, log, read_noted, warn_of_unknown
from compute.planning.tasktext import DEFAULTS
from compute.planning.wishes import TaskWishes
from p2p_aios.aliases import UNSTATED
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
from p2p_aios.scales import PARAMETER_ONE, RATE_ONE, to_scaled
from p2p_aios.sdk.blobs import read_blob_file
from p2p_aios.tables.options import DEFAULT_OPTIONS, TableOptions
from p2p_aios.types.blob_checks import check_parameters, check_shard
from p2p_aios.types.fairness import columns_of
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.model import ModelKind, ModelSpec
from p2p_aios.types.model_records import ModelRecord
from p2p_aios.types.request import BLOB_BYTES_MAX
from p2p_aios.units import parse_amount

if TYPE_CHECKING:
    from compute.features.document import FeaturesDocument
    from compute.planning.public_start import PublicStart
    from p2p_aios.tables.reader import LoadedTable

FILE_BYTES_MAX: Final = 1 << 20
_SOURCES: Final = (
    ("base", "base_file", "start_from", "start_share"),
    ("test_shard", "test_shard_file", "test_file"),
)
"""Keys that say the same thing."""
_OF_PARENT: Final = ("model", "features", "parent")
"""What `start_from` takes from the earlier model."""
_RATES: Final = ("learning_rate", "momentum", "weight_decay")
Record = TypeVar("Record")
ParentModel = tuple[ModelRecord, "FeaturesDocument | None"]
ParentFinder = Callable[[str], ParentModel]
"""Looks up the value of `start_from`."""


@dataclass(frozen=True, slots=True)
class TaskDraft:
    """A task that is ready to be submitted."""

    task: SubmitTask
    uploads: tuple[bytes, ...]
    """Content of the files that the task names. They are uploaded before the task."""
    choices: tuple[str, ...] = ()
    """Lines for people about what was chosen for it, if it was planned."""


@dataclass(frozen=True, slots=True)
class _Start:
    """The model of a task, and the blobs that come with it."""

    model: ModelSpec
    features: "FeaturesDocument | None"
    base: bytes | None = None
    """None if the task names it by its CID."""
    recipes: tuple[bytes, ...] = ()


def read_task(
    file: Path, find_parent: ParentFinder | None = None, on_warning: OnWarning = log.warning
) -> TaskDraft:
    """Read a task file. It imports the PyTorch module of a recipe.

    Raises Invalid: `task_file_unreadable`, `task_malformed`, `amount_malformed`,
    `number_malformed`, `model_misshapen`, `features_misfit`, and as `read_blob_file`,
    `read_features`, `parse_protection`, `load_table`, `make_test_shard`, `make_module`,
    `read_masking` and `with_fairness`.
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
    return build_task(document, file.parent, find_parent, on_warning)


def build_task(
    document: dict[str, Any],
    folder: Path,
    find_parent: ParentFinder | None = None,
    on_warning: OnWarning = log.warning,
) -> TaskDraft:
    """Create a task from the values of a file. Paths are relative to `folder`."""
    values = {**DEFAULTS, **document}
    if "rule" in values:
        if "aggregation" in document:
            raise Invalid("task_malformed", "use either rule or [aggregation]")
        values["aggregation"] = {"rule": values.pop("rule"), "preparations": []}
    for keys in _SOURCES:
        if len(given := [key for key in keys if key in values]) > 1:
            raise Invalid("task_malformed", f"use either {' or '.join(given)}")
    is_new = "start_from" not in values
    if not is_new and (needless := [key for key in _OF_PARENT if key in values]):
        raise Invalid(
            "task_malformed",
            f"start_from takes all from the earlier model, so remove {' and '.join(needless)}",
        )
    start = _take_model(values, folder) if is_new else _take_parent(values, folder, find_parent)
    start, shard = _take_shard(values, folder, start, on_warning)
    uploads, features = list(start.recipes), None
    if start.features is not None:
        from compute.features.document import encode_features

        features = encode_features(start.features)
    for key, blob in (("base", start.base), ("test_shard", shard), ("features", features)):
        if blob is not None:
            uploads.append(blob)
            values[key] = format_cid(cid_of(blob))
    if values["examiners"]:
        values.setdefault("test_shard", None)
    protection, mitigation = values.pop("protection", None), values.pop("mitigation", "none")
    masking = values.pop("masking", None)
    values["model"] = schema.to_json(start.model)
    is_uncounted = "test_rows" not in values and values.get("test_shard") is not None
    if is_uncounted:
        values["test_rows"] = 1
    _take_policies(values)
    _check_keys(values)
    task = _convert(SubmitTask, _in_units(values))
    if is_uncounted:
        task = replace(task, test_rows=UNSTATED)
    if start.base is not None:
        check_parameters(start.base, task.model, "the base")
    task = with_fairness(task, start.features, shard, mitigation)
    sensitive = len(columns_of(task.fairness))
    if shard is not None and check_shard(shard, task.model, sensitive) != task.test_rows:
        raise Invalid("task_malformed", "test_rows is not the number of rows in the test shard")
    if masking is not None:
        task = with_masking(task, read_masking(masking, count_seats(task)))
    return TaskDraft(_protect(task, protection, start), tuple(uploads))


def _protect(task: SubmitTask, written: object, start: _Start) -> SubmitTask:
    if written is None:
        return task
    wish = parse_protection(written)
    wish.check_possible(start.recipes)
    if wish.clip and start.features is not None:
        from compute.features.model_fit import check_features_protectable

        check_features_protectable(start.features)
    return wish.apply(task)


def _take_policies(values: dict[str, Any]) -> None:
    """Read the keys `policies` and `policy_gas`. The node is asked for the preloads later."""
    if isinstance(values.get("policies"), list):
        contracts, gas = values.pop("policies"), values.pop("policy_gas", 0)
        if not all(str(address).lower().startswith("aios1") for address in contracts):
            why = 'policies are addresses, as in ["aios1..."]; `aios contract list` shows them'
            raise Invalid("task_malformed", why)
        if contracts:
            values["policies"] = {"contracts": contracts, "gas": gas, "preloads": []}


def _take_model(values: dict[str, Any], folder: Path) -> _Start:
    """Read the keys `features`, `model` and `base_file`."""
    if not isinstance(values.get("model"), dict):
        raise _incomplete("missing 'model'")
    table = {"activation": "relu", "module": "", "size": 0, **values["model"]}
    features = None
    if "features" in values:
        from compute.features.document import outputs_of, read_features, tokens_of

        features = read_features(folder / str(values["features"]))
        if tokens_of(features) is not None:
            return _take_lora(values, features, folder)
        outputs, objective = outputs_of(features)
        table.setdefault("objective", objective.name.lower())
        if table.get("kind") == "recipe":
            table.setdefault("layers", [features.width, outputs])
    is_module = table.get("kind") == "recipe" and "recipe" not in table
    paths = (str(table["module"]), str(table.pop("function", ""))) if is_module else ()
    start = _Start(_convert(ModelSpec, table), features)
    if features is not None:
        from compute.features.model_fit import check_features_fit

        check_features_fit(features, start.model)
    if paths:
        from compute.planning.plan import make_module

        inputs, *_, outputs = start.model.layers
        model, recipe = make_module(*paths, inputs, outputs, start.model.objective)
        start = replace(start, model=model, recipes=(recipe,))
    if "base_file" in values:
        return replace(start, base=read_blob_file(folder / str(values.pop("base_file"))))
    if "base" in values or not (features or is_module):
        return start
    if start.model.kind is ModelKind.TORCH:
        raise Invalid("task_malformed", 'kind = "torch" needs base_file; or write kind = "recipe"')
    from compute.planning.plan import make_base

    return replace(start, base=make_base(start.model, paths, start.recipes))


def _take_lora(values: dict[str, Any], features: "FeaturesDocument", folder: Path) -> _Start:
    """The features name the base, so `model` has only what LoRA adds."""
    from compute.planning.finetuning import make_lora
    from compute.planning.plan import make_base
    from compute.pretrained.bases import open_base

    table = {key: value for key, value in values["model"].items() if key != "kind"}
    if "base_folder" in table:
        open_base(str(folder / str(table.pop("base_folder"))))
    if not table.keys() <= {"lora_layers", "lora_rank"} or values.keys() & {"base", "base_file"}:
        why = "has no base or base_file, and [model] takes base_folder, lora_layers and lora_rank"
        raise Invalid("task_malformed", f"a task whose features name a pretrained model {why}")
    wishes = TaskWishes(base="of the features", **table)
    model, recipe = make_lora(features, wishes.lora_layers, wishes.lora_rank)
    return _Start(model, features, make_base(model, (), [recipe]), (recipe,))


def _take_parent(values: dict[str, Any], folder: Path, find_parent: ParentFinder | None) -> _Start:
    if find_parent is None:
        raise Invalid("task_malformed", "start_from needs a node, which knows the model")
    text = str(values.pop("start_from"))
    record, features = find_parent(str(folder / text) if (folder / text).is_dir() else text)
    values.update(base=format_cid(record.best), parent=record.number)
    return _Start(record.model, features)


def _take_shard(
    values: dict[str, Any], folder: Path, start: _Start, on_warning: OnWarning
) -> tuple[_Start, bytes | None]:
    """The test shard, if the task names a file for it. Texts decide the price of their model."""
    if "test_shard_file" in values:
        shard = read_blob_file(folder / str(values.pop("test_shard_file")))
        values.setdefault("test_rows", _count_rows(shard))
        return start, shard
    if "test_file" not in values:
        return start, None
    if start.features is None:
        raise Invalid("task_malformed", 'test_file needs features = "features.json"')
    from compute.planning.plan import make_test_shard

    reading = values.pop("test_reading", {})
    if isinstance(reading, dict):
        reading = {**schema.to_json(DEFAULT_OPTIONS), **reading}
    file = folder / str(values.pop("test_file"))
    loaded = read_noted(file, _convert(TableOptions, reading), on_warning, start.features)
    features, test = start.features, loaded
    if "start_share" in values:
        fit = _take_fit(values, features, start.model, loaded)
        start, test = replace(start, base=fit.base), fit.unseen
    tested = make_test_shard(features, test, start.model, start.recipes)
    for note in tested.notes:
        on_warning(note)
    warn_of_unknown(features, loaded, on_warning)
    values.setdefault("test_rows", tested.rows)
    return replace(start, model=tested.model, base=tested.base or start.base), tested.blob


def _take_fit(
    values: dict[str, Any], features: "FeaturesDocument", model: ModelSpec, public: "LoadedTable"
) -> "PublicStart":
    """Read the keys `start_share` and `person`."""
    from compute.planning.public_start import PARAMETERS_MAX, fit_start, is_fittable

    share, person = values.pop("start_share"), values.pop("person", None)
    if not isinstance(share, Decimal | float) or not 0.01 <= float(share) <= 0.99:
        raise Invalid("task_malformed", "start_share must be a number from 0.01 to 0.99")
    if not is_fittable(model):
        why = f"needs a linear or logistic model with at most {PARAMETERS_MAX:,} parameters"
        raise Invalid("task_malformed", f"start_share {why}; for another, remove it")
    return fit_start(features, model, public, float(share), person and str(person))


def _check_keys(values: dict[str, Any]) -> None:
    known = {field.name: field.default is MISSING for field in fields(SubmitTask)}
    for name in (name for name, is_needed in known.items() if is_needed and name not in values):
        raise _incomplete(f"missing {name!r}")
    for name in (name for name in values if name not in known):
        raise _incomplete(f"unknown {name!r}")


def _incomplete(fault: str) -> Invalid:
    return Invalid("task_malformed", f"{fault}; `aios learn example` shows a complete task")


def _convert(kind: type[Record], value: Any) -> Record:
    try:
        return schema.from_json(kind, value)
    except Invalid as fault:
        raise Invalid("task_malformed", fault.message) from None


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
    if isinstance(values["data"], dict):
        units["data"] = {"promises": [], **values["data"]}
    if isinstance(plan := values["plan"], dict):
        rates = {
            key: to_scaled(plan[key], RATE_ONE, f"plan.{key}") for key in _RATES if key in plan
        }
        units["plan"] = plan | rates
    if isinstance(values.get("contributors"), list):
        units["contributors"] = [
            {"rows": 0, **(named if isinstance(named, dict) else {"address": named})}
            for named in values["contributors"]
        ]
    return units
