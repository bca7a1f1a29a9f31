"""What a submitter asks of a training."""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Annotated, Final

from compute.exact.tabular import DEPTH_MAX
from compute.features.api import MISSING
from compute.features.cells import class_key, is_number, tidy, value_key
from compute.features.document import FeatureText
from compute.studies.algorithm import DataChecks
from compute.studies.options import as_tuple
from compute.studies.rows import RowNeeds, distinct_columns
from compute.studies.settings import write_settings
from compute.studies.training.options import TableTraining
from p2p_aios.codec.limits import Range, Size
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key
from p2p_aios.types.fairness import SENSITIVE_MAX

ROUNDS_MAX: Final = 180
COLUMNS_MAX: Final = 1000
MODELS: Final = ("auto", "trees", "linear")
GOALS: Final = ("classification", "regression", "poisson")
BALANCED: Final = ("balanced",)
TrainTexts = Annotated[tuple[FeatureText, ...], Size(0, COLUMNS_MAX)]


@dataclass(frozen=True, slots=True)
class TreeSettings:
    depth: Annotated[int, Range(1, DEPTH_MAX)] | None = None
    """None: by the number of rows."""
    rounds: Annotated[int, Range(1, ROUNDS_MAX)] = 50
    """The most rounds of boosting. Each adds several trees."""


@dataclass(frozen=True, slots=True)
class TrainSettings:
    label: FeatureText
    model: Annotated[str, Size(1, 16)] = "auto"
    trees: TreeSettings = TreeSettings()
    person: FeatureText | None = None
    time: FeatureText | None = None
    seed: Annotated[int, Range(0, 2**32 - 1)] = 0
    publishes: bool = False
    """Whether the submitter asks for the sites' consent to a model record."""
    goal: FeatureText | None = None
    columns: TrainTexts = ()
    """The inputs. Without any, all columns that suit."""
    ignore: TrainTexts = ()
    categorical: TrainTexts = ()
    positive: FeatureText | None = None
    threshold: FeatureText | None = None
    class_weight: TrainTexts = ()
    """`BALANCED`, or NAME=WEIGHT for some classes."""
    groups: Annotated[tuple[FeatureText, ...], Size(0, SENSITIVE_MAX)] = ()
    """As `compute.features.groups` takes them."""
    reweighs: bool = False

    @property
    def sensitive(self) -> tuple[str, ...]:
        return tuple(tidy(re.split("[=:]", wish)[0]) for wish in self.groups)

    @property
    def complete(self) -> tuple[str, ...]:
        return tuple(filter(None, (self.label, self.person, self.time)))

    def named_weights(self) -> dict[str, float]:
        """By `class_key`. Raises Invalid(`study_malformed`)."""
        weights = {}
        for wish in () if self.class_weight == BALANCED else self.class_weight:
            name, _, weight = map(class_key, wish.rpartition("="))
            if not (name and is_number(weight) and 0.001 <= float(weight) <= 1000):
                why = "--class-weight takes `balanced`, or CLASS=WEIGHT from 0.001 to 1000"
                raise Invalid("study_malformed", why)
            weights[name] = float(weight)
        return weights


def make_settings(options: TableTraining) -> TrainSettings:
    """Raises as `needs`."""
    depth, rounds, class_weight = options.depth, options.rounds, options.class_weight
    for name, number, most in (("depth", depth, DEPTH_MAX), ("rounds", rounds, ROUNDS_MAX)):
        if number is not None and number not in range(1, most + 1):
            raise Invalid("study_malformed", f"--{name} takes a whole number from 1 to {most}")
    if isinstance(class_weight, Mapping):
        class_weight = [f"{name}={weight}" for name, weight in class_weight.items()]
    settings = TrainSettings(
        options.require_label(),
        options.model or "auto",
        TreeSettings(depth) if rounds is None else TreeSettings(depth, rounds),
        options.person,
        options.time,
        options.seed,
        options.publish,
        options.goal,
        as_tuple(options.columns),
        as_tuple(options.ignore),
        as_tuple(options.categorical),
        None if options.positive is None else str(options.positive),
        None if options.threshold is None else value_key(str(options.threshold)),
        as_tuple(class_weight),
        as_tuple(options.group),
        options.reweigh,
    )
    write_settings(settings)
    needs(settings)
    return settings


def choose_checks(settings: TrainSettings, has_inputs: bool = True) -> DataChecks:
    """Choose the columns to compare. has_inputs: false for a model of images or texts."""
    columns = None if has_inputs else (settings.label, *settings.sensitive)
    return DataChecks(
        columns, settings.ignore, MISSING, settings.label, holds_back=True, person=settings.person
    )


def needs(settings: TrainSettings) -> RowNeeds:
    """Raises Invalid(`study_malformed`)."""
    inputs, threshold = (*settings.columns, *settings.categorical), settings.threshold or "0.5"
    others = distinct_columns(filter(None, (*inputs, *settings.sensitive, settings.time)))
    named = tuple(filter(None, (settings.label, settings.person, *others)))
    is_chance = is_number(threshold) and 0 < float(value_key(threshold)) < 1
    is_ignored = {*map(column_key, settings.ignore)} & {*map(column_key, (settings.label, *inputs))}
    for is_wrong, why in (
        (settings.model not in MODELS, f"--model takes one of {', '.join(MODELS)}"),
        (settings.goal not in (None, *GOALS), f"--goal takes one of {', '.join(GOALS)}"),
        (distinct_columns(named) != named, "no other option may name the label or the person"),
        (is_ignored, "--ignore names a column of --label, --columns or --categorical"),
        (not is_chance, "--threshold takes a probability above 0 and below 1, such as 0.2"),
        (settings.reweighs and not settings.groups, "--reweigh needs --group"),
    ):
        if is_wrong:
            raise Invalid("study_malformed", why)
    settings.named_weights()
    read, ignore = named if settings.columns else None, settings.ignore
    return RowNeeds(read, settings.complete, verbatim=True, settled=ignore, named=named + ignore)
