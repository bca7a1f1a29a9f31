"""External validation: a trained model on the sites' rows. `scoring` has the parts."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from decimal import localcontext
from functools import partial
from itertools import islice
from typing import Any, Final

from compute.export.api import load_model
from compute.features.api import choose_positive, inputs_of, split_listing
from compute.features.cells import tidy, value_key
from compute.features.document import ClassLabel, ColumnType, image_of
from compute.studies.algorithm import (
    Algorithm,
    Asking,
    DataChecks,
    Repeatability,
    StudyFacts,
    ask,
    in_slot,
    together,
)
from compute.studies.course import DECIMALS
from compute.studies.descriptive.levels import LEVEL_STEPS_MAX, find_levels
from compute.studies.kinds.score.options import ScoreOptions
from compute.studies.options import as_tuple
from compute.studies.outcomes import known_positive
from compute.studies.result import ResultTable, StudyResult, in_quotes
from compute.studies.ring import SumLayout
from compute.studies.rows import RowNeeds, SiteRows, match_column
from compute.studies.rules import DisclosureRules, strictest
from compute.studies.scoring import cells as c
from compute.studies.scoring import figures, ranking
from compute.studies.scoring.assessing import (
    assess,
    assess_pooled,
    decision_warnings,
    fairness_tables,
    has_lone_group,
)
from compute.studies.scoring.attachment import AttachedModel, base_folders, pack_model
from compute.studies.scoring.questions import (
    SUM_BITS,
    UNIT,
    CountHolders,
    CountLabelled,
    GroupWish,
    ScoreSettings,
    ScoreSettingsV4,
)
from compute.studies.sealing import ATTACHMENT_BYTES_MAX
from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, listed, quoted
from p2p_aios.types import fairness
from p2p_aios.types.fairness import REST, FairnessTerms, SensitiveColumn
from p2p_aios.types.model import is_exact
from p2p_aios.types.studies import StudyKind

_SITE_METRICS: Final = 3
"""The first rows of `metrics`. The others follow from the cells."""
_SLOT_SIZE: Final = c.CELLS + 3 * _SITE_METRICS


def make_request(options: ScoreOptions) -> tuple[ScoreSettings, bytes]:
    """Settings and attachment. Raises Invalid as `load_model`, `pack_model` and `needs`."""
    trained = load_model(options.model, allow_modules=options.allow_modules)
    if isinstance(trained.features.label, ClassLabel) or options.threshold is not None:
        trained = trained.with_decision(options.positive, options.threshold)
    (outline, attachment), features = pack_model(trained), trained.features
    label = features.label.name if options.label is None else tidy(options.label)
    groups = tuple(_read_wish(wish, outline.columns) for wish in as_tuple(options.group))
    own = features.decision or features.fairness
    named = str(options.positive) if options.positive is not None else own.positive if own else None
    if named is None:
        named = known_positive(outline.classes)
    if named or groups or len(outline.classes) <= 2:
        named = choose_positive(features.label, named)
    inputs = {column_key(name): name for name in outline.columns}
    literal = tuple(inputs.get(key, label) for key in sorted(inputs_of(features).codes))
    has_images, types = bool(image_of(features)), features.types or ()
    settings = ScoreSettingsV4(outline, label, named, groups, has_images, literal, types)
    needs(settings)
    return settings, attachment


def needs(settings: ScoreSettings) -> RowNeeds:
    """Raises Invalid: `groups_malformed`, `study_malformed`."""
    model, label, positive = settings.model, settings.label, settings.positive
    names = [label, *(group.name for group in settings.groups)]
    keys = {column_key(name) for name in names}
    if not label or column_key(label) in map(column_key, model.columns):
        raise Invalid("study_malformed", "--label needs a column that is no input of the model")
    if len(keys - {""}) < len(names) or len(settings.groups) > fairness.SENSITIVE_MAX:
        why = f"name up to {fairness.SENSITIVE_MAX} sensitive columns, each once, and not the label"
        raise Invalid("groups_malformed", why)
    if positive is None:
        is_fit = len(model.classes) > 2 and not settings.groups
    else:
        is_fit = (
            positive in model.classes
            if model.classes
            else bool(fairness.DECIMAL.fullmatch(positive))
        )
    if not is_fit:
        raise Invalid("groups_malformed", "--positive takes a class, or a number for a regression")
    for wish in settings.groups:
        if wish.values or wish.has_bands:
            column = SensitiveColumn(wish.name, wish.values or ("",), wish.has_bands)
            fairness.check_terms(FairnessTerms((column,), ""), False, fairness.REPORTED_GROUPS_MAX)
    # What is settled and no input is the label, whatever it is called here.
    inputs = {*map(column_key, model.columns)}
    settled = tuple(key if key in inputs else label for key in model.settled)
    columns = tuple(dict.fromkeys((*model.columns, *names))) if model.columns else None
    if settings.images and len(model.columns) != 1:
        raise Invalid("study_malformed", "a model of images has one column")
    images = model.columns[0] if settings.images else None
    complete = (label, images) if images else (label,)
    shown = label if images else None
    read = RowNeeds(columns, complete, verbatim=True, settled=settled, images=images, label=shown)
    return replace(read, literal=settings.literal_columns, has_features=True)


def conduct(settings: ScoreSettings, study: StudyFacts) -> Asking[StudyResult]:
    """Raises Invalid: `unknown_column`, `cohort_too_small`, `groups_malformed`."""
    for name in (settings.label, *settings.model.columns, *(g.name for g in settings.groups)):
        own = match_column(name, study.kinds)
        if lacking := study.sites_with(own, "absent") if own in study.kinds else study.sites:
            why = f"column {quoted(name)} is not offered at {listed(lacking)}"
            raise Invalid("unknown_column", why)
    if isinstance(settings, ScoreSettingsV4) and study.version == 4:  # Now the sites refuse.
        study.warnings.extend(_doubt_types(settings, study))
    if not settings.images:
        return _score(settings, study)
    from compute.studies.kinds.score.images import score_images  # Other models need no encoder.

    return score_images(settings, study, partial(_score, settings))


def _doubt_types(settings: ScoreSettingsV4, study: StudyFacts) -> Iterator[str]:
    """Warn of the columns that the sites have in another type than the model has learned."""
    learned = {column_key(column.name): column.type for column in settings.types}
    for name in settings.model.columns:
        ours, theirs = learned.get(column_key(name)), study.types.get(column_key(name))
        if ours == ColumnType.ZONED != theirs:
            why = "has no time zone, and counts as UTC, but the model has learned times with one"
        elif theirs == ColumnType.ZONED != ours:
            why = "has a time zone, and is converted to UTC, but the model's features name none"
        elif theirs == ColumnType.DURATION != ours:
            why = "has durations, but the model has learned bare numbers, so it gets their ticks"
        else:
            continue
        yield f"Column {in_quotes(name)} {why}."


def _score(settings: ScoreSettings, study: StudyFacts) -> Asking[StudyResult]:
    rules, site_rules = study.rules, study.site_rules
    consenting = tuple(site for site, own in enumerate(site_rules) if own.allows_site_figures)
    (rows, filled, unwilling, total), *columns = yield from together(
        ask(CountLabelled(settings, consenting)),
        *(_find_groups(wish, settings, study) for wish in settings.groups),
    )
    if rows < rules.cohort_min or filled < rules.sites_min:
        why = f"at least {rules.cohort_min} rows with a label, from at least {rules.sites_min}"
        raise Invalid("cohort_too_small", f"the sites demand {why} of them")
    warnings, shown = [], consenting
    # Subtraction gives the sum of the other sites, so there must be as many as they demand.
    others = [own for own in site_rules if not own.allows_site_figures]
    if consenting and others and unwilling < strictest(others).sites_min:
        shown = ()
        warnings.append(
            "There are no figures for single sites, because those of a site that does not allow "
            "them could follow by subtraction."
        )
    (tables, pooled, parts), slots, holders = yield from together(
        assess_pooled(settings, study, rows, total / (rows * UNIT), columns),
        ask(AssessSites(settings, shown, rules)),
        ask(CountHolders(settings, tuple(columns), consenting)),
    )
    if has_lone_group(holders, parts):
        why = "all rows of a group are at one site, which allows no figures of its own"
        raise Invalid("groups_malformed", f"{why}; choose other groups")
    if columns:
        tables |= fairness_tables(settings, columns, parts, rules.cell_min, warnings)
    if shown:
        names = [study.sites[site] for site in shown]
        tables["sites"] = _site_table(settings, names, slots, pooled, rules.cell_min)
    warnings += decision_warnings(settings, pooled, rules.cell_min)
    facts = {"rows": rows, "rows_incomplete": study.incomplete + study.rows - rows}
    return StudyResult(tables, facts, warnings)


@dataclass(frozen=True, slots=True)
class AssessSites:
    """Each of these sites validates the model alone, so that its histograms stay at home."""

    TAG = "AssessSites"

    settings: ScoreSettings
    sites: tuple[int, ...]
    rules: DisclosureRules

    @property
    def layout(self) -> SumLayout:
        return ((len(self.sites) * _SLOT_SIZE, SUM_BITS),)

    def measure(self, rows: SiteRows) -> list[int]:
        is_asked = rows.site in self.sites
        count, *_, total = CountLabelled(self.settings).measure(rows) if is_asked else (0, 0)
        if not count:
            return [0] * (len(self.sites) * _SLOT_SIZE)
        asking = assess(self.settings, total / (count * UNIT), self.rules.cell_min)
        answer: Any = None
        try:
            with localcontext(DECIMALS):
                while True:
                    answer = asking.send(answer).measure(rows)
        except StopIteration as end:
            tables, cells, _ = end.value
        values = [value for row in tables["metrics"].rows[:_SITE_METRICS] for value in row[1:4]]
        is_enough = count >= self.rules.cohort_min
        # An odd number is a figure, and 0 is none.
        coded = [2 * round(v * UNIT) + 1 if is_enough and v is not None else 0 for v in values]
        return in_slot([*cells, *coded], self.sites.index(rows.site), len(self.sites))


def _read_wish(wish: str, inputs: Sequence[str]) -> GroupWish:
    """As `features.groups`, but only the names of the model's inputs may contain a mark."""
    spellings = {column_key(name): name for name in inputs}
    places = [*(mark.start() for mark in re.finditer("[=:]", wish)), len(wish)]
    place = max((p for p in places if column_key(wish[:p]) in spellings), default=places[0])
    name, has_bands = tidy(wish[:place]), wish[place:].startswith(":")
    values = {value_key(value): value for value in split_listing(wish[place + 1 :])}
    listing = tuple(values if has_bands else values.values())
    return GroupWish(spellings.get(column_key(name), name), listing, has_bands)


def _find_groups(
    wish: GroupWish, settings: ScoreSettings, study: StudyFacts
) -> Asking[SensitiveColumn]:
    if wish.values:
        return SensitiveColumn(wish.name, wish.values, wish.has_bands)
    # The spellings of a value are one group here, so they need no warning.
    levels = yield from find_levels(wish.name, replace(study, warnings=[]))
    gaps = {"", REST, *map(value_key, settings.model.missing)}
    names = {value_key(name): tidy(name) for name in levels.names if value_key(name) not in gaps}
    if len(names) < 2:
        raise Invalid(
            "groups_malformed",
            f"{quoted(wish.name)} has too many values, or fewer than two with enough rows; choose "
            "some values, as in race=White,Black, or bands, as in age:30,50",
        )
    return SensitiveColumn(wish.name, tuple(names.values()))


def _site_table(
    settings: ScoreSettings,
    names: Sequence[str],
    total: list[int],
    pooled: c.DecisionCells,
    cell_min: int,
) -> ResultTable:
    slots = [total[start : start + _SLOT_SIZE] for start in range(0, len(total), _SLOT_SIZE)]
    parts, has_classes = [slot[: c.CELLS] for slot in slots], bool(settings.model.classes)
    rest = [whole - part for whole, part in zip(pooled, c.add_parts(parts), strict=True)]
    # Without a positive class, TRUTH says no more than SIZE.
    needed = c.TRUTH if settings.positive in settings.model.classes else c.SIZE
    ladders = [(c.FULL, margin, c.SIZE) for margin in (needed, c.ERRORS) if has_classes]
    views = c.choose_views([*parts, rest], cell_min, *ladders, (c.SIZE,))
    metrics = ("auc", "brier", "log_loss") if has_classes else ("rmse", "mae", "r2")
    table = figures.FigureRows()
    for name, slot, view in zip(names, slots, views[:-1], strict=True):
        values = (n // 2 / UNIT if n and view >= needed else None for n in slot[c.CELLS :])
        own = {metric: tuple(islice(values, 3)) for metric in metrics}
        own |= figures.decision_rates(settings, slot, view) if has_classes else {}
        table += [(name, c.count(slot) if view else None, key, *own[key]) for key in own]
    return ResultTable(("site", "rows", *figures.METRIC), table)


def _discloses(_settings: ScoreSettings, _rules: DisclosureRules) -> str:
    return (
        "For a model of classes, the other sites see how its scores are spread, and the labels "
        "in bins of 20 rows or more, of which the model's decisions split some. A site that knows "
        "a person's other columns can read the label if such a part has only one class. "
        "The submitter has made the model, and can make one whose scores single out a person."
    )


def _choose_checks(settings: ScoreSettings) -> DataChecks:
    inputs = () if settings.images else settings.model.columns
    columns = (settings.label, *inputs, *(group.name for group in settings.groups))
    return DataChecks(columns, missing=settings.model.missing, label=settings.label)


def _repeats(_settings: ScoreSettings, attachment: bytes) -> Repeatability:
    try:
        spec = schema.decode(AttachedModel, attachment, ATTACHMENT_BYTES_MAX).spec
    except Invalid:
        return Repeatability.ALWAYS  # The first step refuses it, and says why.
    return Repeatability.ALWAYS if is_exact(spec) else Repeatability.NEVER


ALGORITHM: Final[Algorithm[ScoreSettings]] = Algorithm(
    StudyKind("score", 5),
    ScoreSettingsV4,
    make_request,
    needs,
    conduct,
    steps_max=LEVEL_STEPS_MAX + ranking.RANKING_STEPS_MAX + 1,
    discloses=_discloses,
    options=ScoreOptions,
    checks=_choose_checks,
    title="how well the submitter's model predicts",
    repeats=_repeats,
    reads_images=True,
    attached_bases=base_folders,
)
