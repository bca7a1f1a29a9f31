"""Reads the plan of a task from a TOML or JSON file, with amounts in AIOS and decimal rates.

Numpy and Arrow are imported where they are used: a task of blobs needs neither.
"""

from collections.abc import Callable
from dataclasses import MISSING, dataclass, fields, replace
from decimal import Decimal
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, get_type_hints

from compute.planning.masking import read_masking
from compute.planning.mitigation import parse_mitigation
from compute.planning.protection import parse_protection
from compute.planning.tables import OnWarning, log, read_noted, warn_of_unknown
from compute.planning.task import TaskContent, TaskPlan, make_task
from compute.planning.tasktext import DEFAULTS
from p2p_aios.codec import schema
from p2p_aios.codec.cid import format_cid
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
from p2p_aios.types.learning import UNSTATED, SubmitTask
from p2p_aios.types.model import ModelKind, ModelSpec
from p2p_aios.types.model_records import ModelRecord
from p2p_aios.units import Address, parse_amount

if TYPE_CHECKING:
    from compute.features.document import FeaturesDocument

FILE_BYTES_MAX: Final = 1 << 20
_SOURCES: Final = (
    ("base", "base_file", "start_from", "start_share"),
    ("test_shard", "test_shard_file", "test_file"),
)
"""Keys that say the same thing."""
_OF_PARENT: Final = ("model", "features", "parent")
"""What `start_from` takes from the earlier model."""
_RATES: Final = ("learning_rate", "momentum", "weight_decay")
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
    warnings: tuple[str, ...] = ()
    """About its rows. `export_model` puts them on the card."""


def read_task(
    file: Path, find_parent: ParentFinder | None = None, on_warning: OnWarning = log.warning
) -> TaskDraft:
    """Read a task file. It imports the PyTorch module of a recipe.

    Raises Invalid: `task_file_unreadable`, `task_malformed`, `amount_malformed`,
    `number_malformed`, `model_misshapen`, `features_misfit`, and as `read_blob_file`,
    `read_features`, `parse_protection`, `load_table`, `add_test_rows`, `make_module`,
    `read_masking` and `make_task`.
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
    plan, addresses = read_plan(document, file.parent, find_parent, on_warning)
    return TaskDraft(make_task(plan, addresses), plan.uploads, warnings=plan.content.doubts)


def with_request(task: SubmitTask, purpose: str, table: str) -> SubmitTask:
    """Empty ones change nothing. Raises Invalid(`task_malformed`)."""
    hints = get_type_hints(SubmitTask, include_extras=True)
    given = {name: text for name, text in (("purpose", purpose), ("table", table)) if text}
    return replace(task, **{n: _convert(hints[n], text, f"--{n}: ") for n, text in given.items()})


def read_plan(
    document: dict[str, Any],
    folder: Path,
    find_parent: ParentFinder | None = None,
    on_warning: OnWarning = log.warning,
) -> tuple[TaskPlan, list[Address]]:
    """What the values of a file state, and whom they name. Paths are relative to `folder`."""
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
    protection, masking = values.pop("protection", None), values.pop("masking", None)
    mitigation = parse_mitigation(values.pop("mitigation", "none"))
    content = _take_model(values, folder) if is_new else _take_parent(values, folder, find_parent)
    if protection is not None:
        content.check_protection(protection := parse_protection(protection))
    doubts = values.pop("warnings", [])
    if not (isinstance(doubts, list) and all(text and isinstance(text, str) for text in doubts)):
        raise Invalid("task_malformed", "warnings is a list of sentences")
    content = _take_shard(values, folder, replace(content, doubts=tuple(doubts)), on_warning)
    for text in content.doubts:
        on_warning(text)
    terms = _read_terms(values, content)
    if content.base is not None:
        check_parameters(content.base, content.model, "the base")
    named = terms.pop("contributors", ())
    if masking is not None:
        masking = read_masking(masking, min(terms["seats"], len(named) or terms["seats"]))
    rows, addresses = tuple(own.rows for own in named), [own.address for own in named]
    return TaskPlan(content, terms, protection, mitigation, masking, rows), addresses


def _read_terms(values: dict[str, Any], content: TaskContent) -> dict[str, Any]:
    """The remaining keys are fields of the task."""
    _take_policies(values)
    terms: dict[str, Any] = {"test_shard": None} if values["examiners"] else {}
    if values.get("test_shard") is not None:
        terms["test_rows"] = UNSTATED
    for field in fields(SubmitTask):
        if field.default is MISSING and field.name not in {*values, *terms, *content.terms}:
            raise _incomplete(f"missing {field.name!r}")
    hints = get_type_hints(SubmitTask, include_extras=True)
    for name, value in _in_units(values).items():
        if name not in SubmitTask.__match_args__:
            raise _incomplete(f"unknown {name!r}")
        if name not in ("model", "features"):
            terms[name] = _convert(hints[name], value, f"SubmitTask.{name}: ")
    if content.shard is not None and terms.get("test_rows", content.test_rows) != content.test_rows:
        raise Invalid("task_malformed", "test_rows is not the number of rows in the test shard")
    return terms


def _take_policies(values: dict[str, Any]) -> None:
    """Read the keys `policies` and `policy_gas`. The node is asked for the preloads later."""
    if isinstance(values.get("policies"), list):
        contracts, gas = values.pop("policies"), values.pop("policy_gas", 0)
        if not all(str(address).lower().startswith("aios1") for address in contracts):
            why = 'policies are addresses, as in ["aios1..."]; `aios contract list` shows them'
            raise Invalid("task_malformed", why)
        if contracts:
            values["policies"] = {"contracts": contracts, "gas": gas, "preloads": []}


def _take_model(values: dict[str, Any], folder: Path) -> TaskContent:
    """Read the keys `features`, `model` and `base_file`."""
    if not isinstance(values.get("model"), dict):
        raise _incomplete("missing 'model'")
    table = {"activation": "relu", "module": "", "size": 0, **values["model"]}
    features = None
    if "features" in values:
        from compute.features.api import read_features
        from compute.features.document import outputs_of
        from compute.planning.plan import new_content
        from compute.planning.planner import planner_in_file

        features = read_features(folder / str(values["features"]))
        planner = planner_in_file(features, table.get("kind"))
        if planner.read_settings is not None:
            return new_content(planner, features, (), planner.read_settings(values, folder))
        outputs, objective = outputs_of(features)
        table.setdefault("objective", objective.name.lower())
        if table.get("kind") == "recipe":
            table.setdefault("layers", [features.width, outputs])
    is_module = table.get("kind") == "recipe" and "recipe" not in table
    paths = (str(table["module"]), str(table.pop("function", ""))) if is_module else ()
    content = TaskContent(_convert(ModelSpec, table), features)
    if features is not None:
        from compute.features.api import check_features_fit

        check_features_fit(features, content.model)
    if paths:
        from compute.models.pytorch.recipe import make_module

        inputs, *_, outputs = content.model.layers
        model, recipe = make_module(*paths, inputs, outputs, content.model.objective)
        content = replace(content, model=model, recipes=(recipe,))
    if "base_file" in values:
        return replace(content, base=read_blob_file(folder / str(values.pop("base_file"))))
    if "base" in values or not (features or is_module):
        return content
    if content.model.kind is ModelKind.TORCH:
        raise Invalid("task_malformed", 'kind = "torch" needs base_file; or write kind = "recipe"')
    from compute.planning.plan import make_base

    return replace(content, base=make_base(content.model, paths, content.recipes))


def _take_parent(
    values: dict[str, Any], folder: Path, find_parent: ParentFinder | None
) -> TaskContent:
    if find_parent is None:
        raise Invalid("task_malformed", "start_from needs a node, which knows the model")
    text = str(values.pop("start_from"))
    record, features = find_parent(str(folder / text) if (folder / text).is_dir() else text)
    values.update(base=format_cid(record.best), parent=record.number)
    return TaskContent(record.model, features)


def _take_shard(
    values: dict[str, Any], folder: Path, content: TaskContent, on_warning: OnWarning
) -> TaskContent:
    """Read the keys about test rows in a file, and about a start that is fitted to them."""
    features, model = content.features, content.model
    if "test_shard_file" in values:
        shard = read_blob_file(folder / str(values.pop("test_shard_file")))
        rows = check_shard(shard, model, len(columns_of(features.fairness if features else None)))
        return replace(content, shard=shard, test_rows=rows)
    if "test_file" not in values:
        return content
    if features is None:
        raise Invalid("task_malformed", 'test_file needs features = "features.json"')
    from compute.planning.checks import doubt_test_rows
    from compute.planning.plan import add_test_rows
    from compute.planning.planner import planner_in_file
    from compute.planning.public_start import PARAMETERS_MAX, fit_start, is_fittable

    reading = values.pop("test_reading", {})
    if isinstance(reading, dict):
        reading = {**schema.to_json(DEFAULT_OPTIONS), **reading}
    file = folder / str(values.pop("test_file"))
    test = loaded = read_noted(file, _convert(TableOptions, reading), on_warning, features)
    if "start_share" in values:
        share, person = values.pop("start_share"), values.pop("person", None)
        if not isinstance(share, Decimal | float) or not 0.01 <= float(share) <= 0.99:
            raise Invalid("task_malformed", "start_share must be a number from 0.01 to 0.99")
        if not is_fittable(model):
            why = f"needs a linear or logistic model with at most {PARAMETERS_MAX:,} parameters"
            raise Invalid("task_malformed", f"start_share {why}; for another, remove it")
        fit = fit_start(features, model, loaded, float(share), person and str(person))
        content, test = replace(content, base=fit.base), fit.unseen
    planner = planner_in_file(features, values.get("model", {}).get("kind"))
    content, _, notes = add_test_rows(planner, content, test)
    for note in notes:
        on_warning(note)
    warn_of_unknown(features, loaded, on_warning)
    return replace(content, doubts=tuple(doubt_test_rows(features, loaded, content.doubts)))


def _incomplete(fault: str) -> Invalid:
    return Invalid("task_malformed", f"{fault}; `aios learn example` shows a complete task")


def _convert[Record](kind: type[Record], value: Any, place: str = "") -> Record:
    try:
        return schema.from_json(kind, value)
    except Invalid as fault:
        raise Invalid("task_malformed", place + fault.message) from None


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
