"""Makes a complete learning task from a sample, test rows and wishes."""

import math
import re
import unicodedata
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from decimal import Decimal
from typing import Final

import pyarrow as pa

from compute.exact.parameters import write_parameters
from compute.exact.quantize import FRACTION_BITS, Float32s
from compute.exact.shard import make_shard, write_shard
from compute.export.model import AllowedFamily, TrainedModel
from compute.fairness.words import describe_groups, describe_mitigation, describe_selection
from compute.features.document import (
    AnswerLabel,
    FeaturesDocument,
    NumberLabel,
    basket_of,
    encode_features,
    outputs_of,
    tokens_of,
)
from compute.features.fit import (
    CATEGORY_ROWS_MIN,
    FeatureKind,
    FitChoices,
    FittedFeatures,
    LearningGoal,
    fit_features,
)
from compute.features.model_fit import check_features_protectable
from compute.features.summary import describe_column, describe_label, describe_revealed
from compute.features.transform import describe_cut, name_unlabelled, transform_labelled
from compute.models.initial import initial_parameters
from compute.models.local_data import Labels
from compute.models.permission import allowing
from compute.planning import defaults, recommendation
from compute.planning.masking import choose_masking, describe_masking, round_rows, with_masking
from compute.planning.mitigation import with_fairness
from compute.planning.protection import (
    USUAL_CLIP,
    ProtectionWish,
    describe_protection,
    parse_protection,
)
from compute.planning.public_start import (
    START_ROWS_MIN,
    LinearRows,
    fit_start,
    is_fittable,
    linear_rows,
)
from compute.planning.split import locating, spread_over
from compute.planning.trials import TriedSteps, try_steps
from compute.planning.wishes import TaskWishes, wrong_wish
from compute.privacy.consent import Consent
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid
from p2p_aios.ledger.learning.tasks import check_task
from p2p_aios.params import MAINNET
from p2p_aios.tables.names import listed, quoted
from p2p_aios.tables.reader import LoadedTable
from p2p_aios.types.aggregation import DEFAULT_AGGREGATION, AggregationRule
from p2p_aios.types.fairness import columns_of
from p2p_aios.types.learning import NamedContributor, SubmitTask
from p2p_aios.types.masking import UPDATE_LIMIT_MAX
from p2p_aios.types.model import (
    ModelKind,
    ModelSpec,
    Objective,
    Optimizer,
    check_model,
    count_parameters,
    pretrained_of,
)
from p2p_aios.types.model_records import check_name
from p2p_aios.types.shared_noise import shares_noise
from p2p_aios.units import AIOS, FIXED_ONE, Address, Amount, Cid, format_amount, parse_amount

SEED: Final = b"aios"
"""Of the base model, as for `aios learn base`."""
OPEN_SEATS: Final = 16
"""For a task whose contributors are not known."""
ROUND_BUDGET: Final = 10 * AIOS
UPDATE_LIMIT: Final = 127 << FRACTION_BITS
"""It refuses no training that converges. The aggregation is what limits hostile updates."""
_PLURALS: Final = {"category": "categories", "numbers": "arrays"}


@dataclass(frozen=True, slots=True)
class PlannedTask:
    task: SubmitTask
    uploads: tuple[bytes, ...]
    """Base model, test shard, features, and the recipe of a PyTorch module."""
    features: FeaturesDocument
    choices: tuple[str, ...]
    """Lines for people: what was chosen, and which option changes it."""
    start_share: float | None = None
    """Of the public rows, to which the base is fitted. The others are the test rows."""


@dataclass(frozen=True, slots=True)
class PublicRows:
    blob: bytes
    rows: int
    notes: Sequence[str]
    """Lines about rows that are not in it."""
    model: ModelSpec
    x: Float32s = field(repr=False)
    y: Labels = field(repr=False)
    """Of all test rows."""
    base: bytes | None = field(default=None, repr=False)
    """Where a new fine-tuning starts, if these rows decide it."""


def plan_task(
    sample: pa.Table | LoadedTable,
    test: pa.Table | LoadedTable,
    label: str,
    rows: Sequence[int],
    wishes: TaskWishes,
    start: TrainedModel | None = None,
    named: Sequence[Address] = (),
) -> PlannedTask:
    """A task that learns the column `label`. Errors about a LoadedTable name its file and line.

    sample: rows like those of the contributors. The features follow from it. test: the rows that
    become public. rows: the number of each contributor, or one estimate for all. start: an earlier
    model, which gives the features, the shape and the first weights. named: the only
    contributors, in the order of `rows`.

    Raises Invalid with the codes of `fit_features`, `transform_labelled`, `check_rows`,
    `module_recipe`, `with_fairness`, `choose_masking` and `check_task`, and `wish_malformed`.
    """
    if wishes.masked and not named:
        raise wrong_wish("masked", "needs the address of each --contributor")
    fitted = FittedFeatures(start.features, {}) if start else fit_sample(sample, label, wishes)
    features = fitted.document
    defaults.check_rows(rows, features.width)
    rows = list(map(round_rows, rows)) if wishes.is_private else rows
    protection = parse_protection(wishes.stated_protection)
    if protection.clip:
        check_features_protectable(features)
    model, base, recipes = (
        (start.family.spec, write_parameters(start.parameters), start.family.documents)
        if start
        else _make_model(features, rows, protection, wishes)
    )
    protection.check_possible(recipes)
    tested = make_test_shard(features, test, model, () if start else recipes)
    base = tested.base or base
    chosen = _with_training(tested, recipes, rows, protection, wishes)
    task = _make_task(features, tested, cid_of(base), rows, protection, chosen)
    share, told = None, []
    if task.guarantee and is_fittable(model) and task.plan.optimizer is Optimizer.SGD:
        public = linear_rows(model, tested.x, tested.y)
        features, tried, share = _try_publicly(task, features, public, rows, wishes, not start)
        if share is not None:
            fit = fit_start(features, model, test, share, wishes.person)
            base, tested = fit.base, make_test_shard(features, fit.unseen, model)
            told.append(f"start: a fit on {fit.rows:,} public rows; the others choose the round")
        protection, chosen = replace(protection, clip=tried.clip), replace(chosen, rate=tried.rate)
        task = _make_task(features, tested, cid_of(base), rows, protection, chosen)
    task = replace(task, contributors=tuple(map(NamedContributor, named, rows)))
    check_task(MAINNET, task)
    choices = (
        *_describe_features(replace(fitted, document=features)),
        *tested.notes,
        _describe_model(task.model, wishes, recipes),
        *told,
        *_describe_task(task, min(rows)),
    )
    uploads = (base, tested.blob, encode_features(features), *recipes)
    return PlannedTask(task, uploads, features, choices, share)


def _try_publicly(
    task: SubmitTask,
    features: FeaturesDocument,
    public: LinearRows,
    rows: Sequence[int],
    wishes: TaskWishes,
    is_new: bool,
) -> tuple[FeaturesDocument, TriedSteps, float | None]:
    """Features, rate and clip for a guarantee, and the share of the public rows for its start.

    Contributors accept no clip above the usual one. A regression that needs a larger one learns its
    label in larger units, which has the same effect.
    """
    # A plain fit would undo a mitigation, and the rows of a recommendation share their users.
    fits = is_new and len(public.y) >= START_ROWS_MIN and not (task.plan.mitigation or wishes.per)
    protection, label = parse_protection(wishes.stated_protection), features.label
    tried = try_steps(
        task,
        rows,
        public,
        is_started=fits or not is_new,
        rate=wishes.rate,
        clip=None if protection.is_clip_open else protection.clip,
        clip_max=math.inf if fits and public.is_regression else USUAL_CLIP,
    )
    if protection.is_clip_open and tried.clip > USUAL_CLIP and isinstance(label, NumberLabel):
        scale = Decimal(label.scale) * round(tried.clip / USUAL_CLIP)
        features = replace(features, label=replace(label, scale=f"{scale.normalize():f}"))
        tried = replace(tried, clip=USUAL_CLIP)
    return features, tried, tried.start_share(task) if fits else None


def _make_task(
    features: FeaturesDocument,
    tested: PublicRows,
    base: Cid,
    rows: Sequence[int],
    protection: ProtectionWish,
    wishes: TaskWishes,
) -> SubmitTask:
    model, shard = tested.model, tested.blob
    plan = defaults.choose_plan(model, rows, protection, wishes)
    rounds = wishes.rounds or defaults.ROUNDS
    rule = AggregationRule[(wishes.aggregation or DEFAULT_AGGREGATION.rule.name).upper()]
    budget = ROUND_BUDGET * rounds if wishes.budget is None else parse_amount(str(wishes.budget))
    task = SubmitTask(
        model=model,
        base=base,
        plan=plan,
        aggregation=replace(DEFAULT_AGGREGATION, rule=rule),
        test_shard=cid_of(shard),
        test_rows=tested.rows,
        update_limit=UPDATE_LIMIT_MAX if wishes.masked else UPDATE_LIMIT,
        rounds=rounds,
        seats=len(rows) if len(rows) > 1 or wishes.masked else OPEN_SEATS,
        updates_min=1,
        commit_blocks=defaults.commit_blocks(model, plan, max(rows)),
        reveal_blocks=40,
        attest_blocks=40,
        budget=Amount(budget),
        bond=Amount(AIOS),
        name=wishes.name or _name_of(features.label.name),
        features=features.cid,
        patience=defaults.PATIENCE if wishes.patience is None else wishes.patience,
    )
    task = with_fairness(protection.apply(task), features, shard, wishes.mitigation or "none")
    if wishes.masked:
        chosen = (wishes.mask_groups, wishes.colluders, wishes.dropouts)
        task = with_masking(task, choose_masking(task.seats, *chosen))
    return replace(task, attest_blocks=defaults.attest_blocks(task))


def _with_training(
    tested: PublicRows,
    recipes: Sequence[bytes],
    rows: Sequence[int],
    protection: ProtectionWish,
    wishes: TaskWishes,
) -> TaskWishes:
    """The wishes, with what a fine-tuning or a guarantee needs where they are open."""
    model = tested.model
    if pretrained_of(model) is None:
        # Adam would take steps of the same length for noise and for signal.
        is_linear = model.kind in (ModelKind.LINEAR, ModelKind.LOGISTIC)
        is_noisy = wishes.has_guarantee and is_linear and wishes.optimizer != "adam"
        if not (wishes.shares_noise or is_noisy):
            return wishes
        return defaults.step_wishes(model, defaults.find_curvature(tested.x), rows, wishes)
    from compute.planning.finetuning import head_curvature, tuning_wishes

    if wishes.shares_noise:
        return defaults.step_wishes(model, head_curvature(recipes[0]), rows, wishes)
    return tuning_wishes(model, recipes[0], rows, protection, wishes)


def fit_sample(sample: pa.Table | LoadedTable, label: str, wishes: TaskWishes) -> FittedFeatures:
    """The features of a task. Raises Invalid as `fit_features`."""
    choices = FitChoices(
        goal=LearningGoal(wishes.goal) if wishes.goal else None,
        kinds={name: FeatureKind(kind) for name, kind in wishes.kinds.items()},
        identifiers=(*wishes.identifiers, *(sample.key if isinstance(sample, LoadedTable) else ())),
        missing=wishes.missing,
        category_rows_min=wishes.category_rows or CATEGORY_ROWS_MIN,
        keeps_array=bool(wishes.module),
        groups=wishes.groups,
        positive=wishes.positive,
        threshold=wishes.threshold,
        person=wishes.person,
    )
    with locating(sample) as cells:
        if wishes.per:
            return recommendation.fit_baskets(cells, label, wishes.per, choices)
        if wishes.base:
            from compute.planning.finetuning import fit_tokens

            return fit_tokens(cells, label, wishes, choices)
        return fit_features(cells, label, choices)


def make_test_shard(
    features: FeaturesDocument,
    test: pa.Table | LoadedTable,
    model: ModelSpec,
    recipes: Sequence[bytes] = (),
) -> PublicRows:
    """recipes: that of a new model. If it fine-tunes, it gets the price of these rows.

    Raises Invalid as `transform_labelled` and `write_shard`.
    """
    with locating(test, "the test rows") as cells:
        labelled = transform_labelled(features, cells)
    shard, rows, notes = make_shard(labelled.x, labelled.y, labelled.groups), len(labelled.y), []
    most = defaults.shard_rows_max(model, len(columns_of(features.fairness)))
    if labelled.unlabelled:
        notes.append(f"test {name_unlabelled(features)} are left out: {labelled.unlabelled:,}")
    base = None
    if pretrained_of(model) is not None:
        from compute.planning.finetuning import choose_test_rows, start_head

        model, shard = choose_test_rows(model, recipes, shard)
        base = start_head(model, shard.labels) if recipes else None
        notes += (
            f"test rows: {note} (--max-tokens)" for note in describe_cut(features, labelled.x)
        )
    elif basket_of(features) is not None:
        shard = shard.select(spread_over(labelled.y, min(rows, most, recommendation.ROUND_ROWS)))
    elif rows > most:
        notes.append(f"only {most:,} of {rows:,} test rows are used: the chain allows no more")
        blob = write_shard(shard.select(spread_over(labelled.y, most)))
        return PublicRows(blob, most, notes, model, labelled.x, labelled.y)
    if rows > (used := len(shard.labels)):
        notes.append(f"a round uses {used:,} of {rows:,} test rows; `aios model score` takes all")
    return PublicRows(write_shard(shard), used, notes, model, labelled.x, labelled.y, base)


def make_base(model: ModelSpec, paths: Sequence[str] = (), recipes: Sequence[bytes] = ()) -> bytes:
    """The blob of a new base model. paths: what may be imported. Raises as `initial_parameters`."""
    with allowing(paths, recipes):
        return write_parameters(initial_parameters(model, SEED))


def make_module(
    module: str, function: str, inputs: int, outputs: int, objective: Objective
) -> tuple[ModelSpec, bytes]:
    """The model of a PyTorch module, and its recipe. Raises Invalid as `module_recipe`."""
    from compute.models.recipe import module_recipe

    with allowing([module, function] if function else [module]):
        return module_recipe(module, inputs, outputs, objective, function)


def _make_model(
    features: FeaturesDocument, rows: Sequence[int], protection: ProtectionWish, wishes: TaskWishes
) -> tuple[ModelSpec, bytes, tuple[bytes, ...]]:
    """The model, its base, and its recipe if it has one."""
    if wishes.base:
        from compute.planning.finetuning import make_lora

        layers = wishes.layers_for(is_chat=isinstance(features.label, AnswerLabel))
        model, recipe = make_lora(features, layers, wishes.lora_rank)
        return model, make_base(model, (), [recipe]), (recipe,)
    if not wishes.module:
        model = defaults.choose_model(features, rows, protection, wishes)
        check_model(model)
        return model, make_base(model), ()
    paths = (wishes.module, wishes.function or "")
    model, recipe = make_module(*paths, features.width, *outputs_of(features))
    return model, make_base(model, paths, [recipe]), (recipe,)


def _name_of(label: str) -> str:
    letters = unicodedata.normalize("NFKD", label).encode("ascii", "ignore").decode().lower()
    name = "-".join(re.findall("[a-z0-9]+", letters))[:48].rstrip("-")
    try:
        check_name(name)
    except Invalid:
        return "model"
    return name


def _describe_features(fitted: FittedFeatures) -> Iterator[str]:
    document = fitted.document
    goal, values = describe_label(document)
    if (tokens := tokens_of(document)) is not None:
        if not isinstance(document.label, AnswerLabel):
            yield f"goal: {goal} of {quoted(document.label.name)}: {values} (--goal)"
        kind, length = describe_column(tokens)
        yield f"{kind}: {quoted(tokens.name)}, {length} (--max-tokens)"
        if fitted.left_out:
            yield f"left out: {listed([*fitted.left_out])}: a pretrained model reads one column"
        yield f"public: the features reveal {describe_revealed(document)}"
        return
    if (basket := basket_of(document)) is not None:
        yield f"goal: {goal} of {quoted(document.label.name)} per {quoted(basket.name)}: {values}"
        if fitted.left_out:
            yield f"left out: {listed([*fitted.left_out])}: {next(iter(fitted.left_out.values()))}"
        yield f"public: the features reveal {describe_revealed(document)} (--category-rows)"
        yield "public: a test row has the items of one user, but not who it is"
        return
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
    yield f"public: the features reveal {describe_revealed(document)} (--category-rows)"


def _describe_model(model: ModelSpec, wishes: TaskWishes, recipes: Sequence[bytes]) -> str:
    shape = f"{wishes.module or model.kind.name.lower()} {'-'.join(map(str, model.layers))}"
    options = "--model, --hidden, --module"
    if pretrained_of(model) is not None:
        shape = AllowedFamily(model, documents=tuple(recipes)).title
        options = "--lora-layers, --lora-rank"
    return f"model: {shape}, {count_parameters(model):,} parameters ({options})"


def _describe_task(task: SubmitTask, rows_min: int) -> Iterator[str]:
    """Each line names the option that changes it. rows_min: of the smallest contributor."""
    model, plan = task.model, task.plan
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
    is_early = 0 < task.patience < task.rounds - 1
    early = f", or until {task.patience} in a row bring nothing" if is_early else ""
    yield f"rounds: {task.rounds}{early} (--rounds, --patience)"
    if task.fairness is not None:
        selected = describe_selection(model.objective, task.fairness.positive)
        yield f"groups: {describe_groups(task.fairness)} (--group)"
        yield f"selected: {selected} (--positive)"
        yield f"mitigation: {describe_mitigation(plan.mitigation)} (--mitigation)"
    yield f"protection: {describe_protection(task)} (--protection, --epsilon)"
    yield from describe_masking(task)
    yield f"aggregation: {task.aggregation.rule.name.lower()} (--aggregation)"
    yield f"budget: {format_amount(task.budget)} AIOS (--budget)"
    yield f"name: {task.name} (--name)"
    if not shares_noise(task) and (task.protection is None or task.protection.clip):
        try:
            Consent().check_steps(plan, rows_min, is_protected=True)
            Consent().check_passes(plan, is_protected=True)
        except Invalid as fault:
            yield f"warning: a contributor with the usual limits will say: {fault.message}"
