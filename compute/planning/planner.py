"""What planning asks a model family: its inputs, its model and its defaults."""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, cast

import pyarrow as pa

from compute.exact.quantize import Float32s
from compute.exact.shard import Shard
from compute.export.api import AllowedFamily, TrainedModel
from compute.features.api import (
    FitChoices,
    FittedFeatures,
    check_features_learnable,
    describe_column,
    inputs_of,
)
from compute.features.document import FeaturesDocument, basket_of, tokens_of
from compute.models.registry import FAMILIES, further_family, further_names, load_part
from compute.planning.defaults import TrainingChoices, find_curvature, step_choices, wished_training
from compute.planning.task import TaskPlan
from compute.planning.wishes import TaskWishes, wrong_wish
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import listed, quoted
from p2p_aios.tables.reader import LoadedTable
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.model import ModelKind, ModelSpec, count_parameters
from p2p_aios.types.shared_noise import shares_noise
from p2p_aios.units import FIXED_ONE

Recipes = Sequence[bytes]
"""The recipe of a model, if it has one."""
NewModel = tuple[ModelSpec, tuple[bytes, ...]]
RoundRows = tuple[ModelSpec, Shard, bytes | None]
"""The model with the price of these test rows, the rows, and a base if they decide it."""
ModelSettings = list[tuple[str, Any, str]]
"""Key, value and comment for each line of `[model]` in a task file."""
_Training = Callable[[ModelSpec, Recipes, Float32s, Sequence[int], TaskWishes], TrainingChoices]
_Form = Callable[[str, TaskWishes, FeaturesDocument | None], "TableForm | None"]
_Adjustment = Callable[[TaskPlan, TaskWishes], tuple[TaskPlan, list[str]]]
_PLURALS: Final = {"category": "categories", "numbers": "arrays"}


@dataclass(frozen=True, slots=True)
class TableForm:
    texts: Collection[str]
    """Columns that are read as they are written."""
    gather: Callable[[LoadedTable, bool], LoadedTable]
    """Rewrites a table. If it is private, no row may cause an error."""


def usual_training(
    model: ModelSpec, _: Recipes, x: Float32s, rows: Sequence[int], wishes: TaskWishes
) -> TrainingChoices:
    """x: the public rows. rows: the number of each contributor."""
    if wishes.shares_noise:
        return step_choices(model, find_curvature(x), rows, wishes)
    return wished_training(wishes)


def check_resumed(
    wishes: TaskWishes, _: FeaturesDocument, *, has_module: bool = False, fits_per: bool = False
) -> TaskWishes:
    """Raises Invalid(`wish_malformed`) for options that choose another family."""
    if bool(wishes.module) != has_module:
        raise wrong_wish("start_from", "needs --module if, and only if, its model is such a module")
    if wishes.per and not fits_per:
        raise wrong_wish("start_from", f"has no model that recommends per {quoted(wishes.per)}")
    return wishes


def describe_title(
    model: ModelSpec, recipes: Recipes, _: TaskWishes, options: str = "--model"
) -> str:
    title = AllowedFamily(model, documents=tuple(recipes)).title
    return f"model: {title}, {count_parameters(model):,} parameters ({options})"


def _describe_columns(fitted: FittedFeatures) -> Iterator[str]:
    document = fitted.document
    goal, values = inputs_of(document).describe_label()
    yield f"goal: {goal} of {quoted(document.label.name)}: {values} (--goal)"
    kinds = Counter(describe_column(column)[0] for column in document.features)
    counted = ", ".join(
        f"{count:,} {kind if count == 1 else _PLURALS.get(kind, kind + 's')}"
        for kind, count in kinds.items()
    )
    counted = "an array" if "numbers" in kinds else counted
    yield f"columns: {counted}, as {document.width:,} inputs (--kind COLUMN=KIND)"
    yield from fitted.notes
    for why in dict.fromkeys(fitted.left_out.values()):
        names = [name for name, reason in fitted.left_out.items() if reason == why]
        yield f"left out: {listed(names)}: {why} (--kind)"
    yield f"public: the features reveal {inputs_of(document).describe_revealed()} (--category-rows)"


def _describe_descent(task: SubmitTask) -> Iterator[str]:
    plan = task.plan
    extras = {"momentum": plan.momentum, "weight decay": plan.weight_decay}
    more = "".join(f", {name} {value / FIXED_ONE:g}" for name, value in extras.items() if value)
    yield (
        f"optimizer: {plan.optimizer.name.lower()}, rate {plan.learning_rate / FIXED_ONE:g}{more}, "
        f"{plan.schedule.name.lower()} schedule (--optimizer, --rate, --schedule)"
    )
    if shares_noise(task):
        yield "in a round: one step, with the clipped gradients of all rows"
    else:
        yield f"in a round: epochs {plan.epochs}, batch {plan.batch} (--epochs, --batch)"


def _read_name(values: dict[str, Any], _: Path) -> TaskWishes:
    if values["model"].keys() != {"kind"} or values.keys() & {"base", "base_file"}:
        why = "has no base or base_file, and [model] takes only kind"
        raise Invalid("task_malformed", f"a task of this model family {why}")
    return TaskWishes(model=values["model"]["kind"])


@dataclass(frozen=True, slots=True)
class Planner:
    """The defaults suit a family that reads the columns of a table, and is chosen by `--model`."""

    make_model: Callable[[FeaturesDocument, Sequence[int], TaskWishes], NewModel]
    """It gets the number of rows of each contributor, but none from a task file."""
    training: _Training = usual_training
    slowness: int = 1
    """Training takes so many times as long as the price of a row suggests."""
    check_machine: Callable[[str], None] = lambda _: None
    """Refuses a training on this device that would fail."""
    resume: Callable[[TaskWishes, FeaturesDocument], TaskWishes] = check_resumed
    """The wishes for going on with a model that has these features."""
    table_form: _Form = lambda *_: None
    """For a label, and the features of an earlier model. None: tables stay as they are."""
    keeps_order: bool = False
    """Whether the model may rely on the order of the columns."""
    fit_inputs: Callable[[pa.Table, str, TaskWishes, FitChoices], FittedFeatures] | None = None
    """None: the usual features, which follow from the summary of the columns."""
    round_rows: Callable[[ModelSpec, Recipes, Shard, int], RoundRows] | None = None
    """Chooses at most so many test rows for the rounds. None: all that the chain allows."""
    describe_inputs: Callable[[FittedFeatures], Iterable[str]] = _describe_columns
    describe_model: Callable[[ModelSpec, Recipes, TaskWishes], str] = describe_title
    describe_training: Callable[[SubmitTask], Iterable[str]] = _describe_descent
    settings: Callable[[ModelSpec, TaskWishes], ModelSettings] = lambda _, wishes: [
        ("kind", wishes.model, "the model family")
    ]
    read_settings: Callable[[dict[str, Any], Path], TaskWishes] | None = _read_name
    """From the keys and the folder of a task file. None: the file states a `ModelSpec`."""
    adjust: _Adjustment = lambda plan, _: (plan, [])
    """Changes the usual terms for a new model, and says so in lines for people."""


def planner_for(wishes: TaskWishes, start: TrainedModel | None = None) -> Planner:
    """That of the earlier model, or the one that the options choose. Raises as `further_family`."""
    if start is not None:
        return cast(Planner, load_part(start.family.registered(start.features).planner))
    return _choose(wishes.model, recommender=wishes.per, lora=wishes.base, module=wishes.module)


def planner_in_file(features: FeaturesDocument | None, kind: object) -> Planner:
    """kind: as `[model]` has it. Raises as `further_family`."""
    if features is None:
        return _choose(None)
    check_features_learnable(features)
    return _choose(kind, recommender=basket_of(features), lora=tokens_of(features))


def _choose(kind: object, **signs: object) -> Planner:
    name = next((name for name, sign in signs.items() if sign), "dense")
    family = FAMILIES[name]
    if kind and str(kind).upper() not in ModelKind.__members__ and kind in further_names():
        if name != "dense":
            raise wrong_wish("model", f"{kind} does not work for a recommendation or with a base")
        family = further_family(str(kind))
    return cast(Planner, load_part(family.planner))
