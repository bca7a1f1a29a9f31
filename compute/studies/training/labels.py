"""What a model learns: the classes of its label, or its center and scale."""

from dataclasses import replace
from typing import Final

from compute.features.api import (
    CODES_MAX,
    STRAY_SHARE,
    ColumnSummary,
    TableSummary,
    choose_label,
    ordered,
    round_scaling,
)
from compute.features.cells import class_key, is_number
from compute.features.document import ClassLabel, FeatureLabel, NumberFeature, NumberLabel
from compute.studies.algorithm import Asking, StudyFacts, together
from compute.studies.outcomes import is_yes, known_positive, names_censoring
from compute.studies.result import in_quotes
from compute.studies.training.binning import find_grid
from compute.studies.training.categories import find_values, limit_values
from compute.studies.training.counting import RowScope
from compute.studies.training.doubts import doubt_amount, doubt_classes, doubt_fractions
from compute.studies.training.profiles import ColumnProfile, profile_column
from compute.studies.training.table import CLASSES_MAX, LABEL_MAX
from compute.studies.training.twins import check_twins
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import listed, quoted

_USUAL_SCALES: Final = 128
"""No prediction is further from the center."""
_NO: Final = frozenset({"0", "false", "f", "no", "n"})
_YES: Final = frozenset({"1", "true", "t", "yes", "y"})


def find_label(
    name: str, goal: str | None, scope: RowScope, study: StudyFacts, most: int = CLASSES_MAX
) -> Asking[tuple[ClassLabel | NumberLabel, ColumnProfile, ColumnSummary]]:
    """most: classes. A number has no scale yet. Raises Invalid(`label_unfit`)."""
    values_max = 4 * most * len(study.sites) if goal in (None, "classification") else 1
    profile, summary = yield from together(
        profile_column(name, scope),
        find_values(name, most, 2 * most, scope, study, values_max),
    )
    classes, rare = ordered(summary.counts(class_key)), 1 - summary.total / max(1, profile.filled)
    is_many = len(classes) > most or profile.distinct > 2 * most
    reading = profile.reading if isinstance(profile.reading, NumberFeature) else None
    if not is_many and len(classes) <= limit_values(study):
        _check_coding(name, classes, study)
    is_amount = goal not in (None, "classification")
    if goal is None and reading and profile.distinct > (CODES_MAX if reading.notation else 2):
        is_amount = is_many or len(classes) < 2 or rare > STRAY_SHARE * (len(classes) == 2)
        is_amount = is_amount or _measures(summary)
    if is_amount:
        if reading is None:
            raise _unfit(name, "has cells that are no numbers; the sites name gaps with --missing")
        return NumberLabel(name, "0", "1", reading.notation), profile, summary
    yield from check_twins(summary, True, scope, study)
    if is_many:
        raise _unfit(name, f"needs at most {most} classes, or only numbers for a regression")
    if len(classes) > (most := limit_values(study)):
        raise _unfit(name, f"needs at most {most} classes, which is the sites' limit on levels")
    least = f"{study.rules.cell_min} {'persons' if scope.person else 'rows'}"
    if len(classes) < 2:
        raise _unfit(name, f"needs two classes with at least {least} each")
    if rare:
        study.warnings.append(f"The rows of classes with fewer than {least} were left out.")
    label = ClassLabel(name, classes)
    if study.version > 2:
        study.warnings.extend(doubt_classes(label, summary.counts(class_key)))
        study.warnings.extend(doubt_fractions(label))
    return label, profile, summary


def scale_label(
    scope: RowScope, column: ColumnProfile, goal: str | None, study: StudyFacts
) -> Asking[ClassLabel | NumberLabel | None]:
    """Raises Invalid(`label_unfit`)."""
    if not isinstance(label := scope.label, NumberLabel):
        return label
    least = study.rules.cell_min
    grid = yield from find_grid(label, column, scope, least)
    if not grid.varies(least):
        raise _unfit(label.name, "is constant, or nearly so")
    if goal == "poisson" and grid.lows[0] < 0:
        raise _unfit(label.name, "has negative values, which --goal poisson cannot learn")
    mean, deviation = grid.moments(least)
    center, scale = round_scaling(0, mean) if goal == "poisson" else round_scaling(mean, deviation)
    reach = abs(grid.lows - float(center)).max() / float(scale)
    if reach > (LABEL_MAX if goal == "poisson" else _USUAL_SCALES):
        study.warnings.append(
            "The label has extreme outliers. They can spoil the model and its scores, although "
            f"both clip them at {LABEL_MAX:,} times its scale. Leave them out with --where."
        )
    label = replace(label, center=center, scale=scale)
    if study.version > 2 and goal is None and not column.fractions:
        study.warnings.extend(doubt_amount(label, *grid.inner_range(least), column.distinct))
    return label


def default_positive(label: FeatureLabel, study: StudyFacts) -> str | None:
    """Name the event of a known pair if it is not the second class, which is positive anyway.

    A name that suggests the opposite gets a warning. The model predicts both by name.
    """
    if not isinstance(label, ClassLabel) or len(label.classes) != 2:
        return None
    event, (first, second) = known_positive(label.classes), label.classes
    if event is not None and is_yes(event) and names_censoring(label.name):
        other = second if event == first else first
        study.warnings.append(
            f"The name {in_quotes(label.name)} suggests that {in_quotes(event)} means no event, "
            "but sensitivity and the other rates take it as the positive class. For the other "
            f"class, give --positive {in_quotes(other)}."
        )
    return first if event == first else None


def _measures(summary: ColumnSummary) -> bool:
    return isinstance(choose_label(TableSummary((summary,)), summary.name, None), NumberLabel)


def _check_coding(name: str, classes: tuple[str, ...], study: StudyFacts) -> None:
    """Merging the codes would give a model that cannot score the files of some sites."""
    keys, codes = {*map(class_key, classes)}, sum(map(is_number, classes))
    has_synonyms = keys <= _NO | _YES and len(keys) > 2
    if has_synonyms or (study.sites_with(name, "number") and 2 <= codes <= len(keys) - 2):
        why = f"is coded in several ways ({listed(classes)}); all sites must use the same codes"
        raise _unfit(name, why)


def _unfit(name: str, why: str) -> Invalid:
    return Invalid("label_unfit", f"the label {quoted(name)} {why}")
