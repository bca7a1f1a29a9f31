"""Chooses the model, the training and the terms of a task, for features and test rows."""

import math
import re
import unicodedata
from collections.abc import Iterator, Sequence
from dataclasses import replace
from decimal import Decimal
from typing import Final

import pyarrow as pa

from compute.exact.parameters import write_parameters
from compute.exact.quantize import FRACTION_BITS
from compute.exact.shard import make_shard, write_shard
from compute.export.api import TrainedModel
from compute.fairness.words import describe_groups, describe_mitigation, describe_selection
from compute.features.api import FittedFeatures, LabelledRows, inputs_of, transform_labelled
from compute.features.document import FeaturesDocument, NumberLabel
from compute.models.initial import initial_parameters
from compute.models.permission import allowing
from compute.planning import defaults
from compute.planning.masking import choose_masking, describe_masking, round_rows
from compute.planning.planner import Planner, planner_for
from compute.planning.protection import USUAL_CLIP, describe_protection
from compute.planning.public_start import START_ROWS_MIN, fit_start, is_fittable, linear_rows
from compute.planning.split import locating, spread_over
from compute.planning.task import TaskContent, TaskPlan
from compute.planning.trials import try_steps
from compute.planning.wishes import TaskWishes
from compute.privacy.consent import Consent
from p2p_aios.errors import Invalid, require
from p2p_aios.ledger.learning.private import check_shared_noise
from p2p_aios.ledger.learning.tasks import check_task
from p2p_aios.params import MAINNET
from p2p_aios.tables.reader import LoadedTable
from p2p_aios.types.aggregation import DEFAULT_AGGREGATION, AggregationRule
from p2p_aios.types.fairness import columns_of
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.masking import UPDATE_LIMIT_MAX
from p2p_aios.types.model import ModelSpec, Optimizer
from p2p_aios.types.model_records import check_name
from p2p_aios.types.shared_noise import shares_noise
from p2p_aios.units import AIOS, FIXED_ONE, format_amount, parse_amount

SEED: Final = b"aios"
"""Of the base model, as for `aios learn base`."""
OPEN_SEATS: Final = 16
"""For a task whose contributors are not known."""
ROUND_BUDGET: Final = 10 * AIOS
UPDATE_LIMIT: Final = 127 << FRACTION_BITS
"""It refuses no training that converges. The aggregation is what limits hostile updates."""


def choose_task(
    fitted: FittedFeatures,
    test: pa.Table | LoadedTable,
    rows: Sequence[int],
    wishes: TaskWishes,
    start: TrainedModel | None = None,
    *,
    is_trusted: bool = False,
) -> TaskPlan:
    """test: the rows that become public. rows: the number of each contributor, or one estimate for
    all. start: an earlier model, which gives the shape and the first weights. is_trusted: whether
    the contributors are exactly these, and none can be hostile.

    Raises Invalid as `check_rows`, `Planner.make_model`, `add_test_rows`, `choose_masking`,
    `make_task` and `check_task`.
    """
    planner, features = planner_for(wishes, start), fitted.document
    defaults.check_rows(rows, features.width)
    rows = tuple(map(round_rows, rows) if wishes.is_private else rows)
    if start is None:
        content = new_content(planner, features, rows, wishes)
    else:
        base = write_parameters(start.parameters)
        content = TaskContent(start.family.spec, features, start.family.documents, base)
    content.check_protection(wishes.privacy)
    content, public, notes = add_test_rows(planner, content, test, is_new=not start)
    plan = _choose_terms(planner, content, public, rows, wishes, is_trusted)
    told: list[str] = []
    if start is None:
        plan, told = planner.adjust(plan, wishes)
    is_tried = wishes.has_guarantee and is_fittable(content.model)
    if is_tried and plan.task.plan.optimizer is Optimizer.SGD:
        plan = _try_publicly(plan, public, wishes, is_new=not start)
    if plan.start_share is not None:
        fit = fit_start(plan.features, content.model, test, plan.start_share, wishes.person)
        content, _, notes = add_test_rows(planner, replace(plan.content, base=fit.base), fit.unseen)
        plan = replace(plan, content=content)
        told.append(f"start: a fit on {fit.rows:,} public rows; the others choose the round")
    task = plan.task
    # With its guarantee, the chain would ask a masked task for addresses.
    check_task(MAINNET, replace(task, guarantee=None) if wishes.shares_noise else task)
    if wishes.shares_noise:
        check_shared_noise(task, rows)
    choices = (
        *planner.describe_inputs(replace(fitted, document=plan.features)),
        *notes,
        planner.describe_model(task.model, content.recipes, wishes),
        *told,
        *planner.describe_training(task),
        *_describe_task(task, min(rows)),
    )
    terms = {**plan.terms, "attest_blocks": defaults.attest_blocks(task)}
    return replace(plan, terms=terms, choices=choices)


def new_content(
    planner: Planner, features: FeaturesDocument, rows: Sequence[int], wishes: TaskWishes
) -> TaskContent:
    """A model of this family, with its first weights."""
    model, recipes = planner.make_model(features, rows, wishes)
    paths = [path for path in (wishes.module, wishes.function) if path]
    return TaskContent(model, features, recipes, make_base(model, paths, recipes))


def make_base(model: ModelSpec, paths: Sequence[str] = (), recipes: Sequence[bytes] = ()) -> bytes:
    """The blob of a new base model. paths: what may be imported. Raises as `initial_parameters`."""
    with allowing(paths, recipes):
        return write_parameters(initial_parameters(model, SEED))


def add_test_rows(
    planner: Planner, content: TaskContent, test: pa.Table | LoadedTable, *, is_new: bool = True
) -> tuple[TaskContent, LabelledRows, list[str]]:
    """The content with its shard, all test rows, and lines about those that the shard lacks.

    is_new: whether the rows may decide the price and the first weights of the model.
    Raises Invalid as `transform_labelled` and `write_shard`.
    """
    features, model, base = require(content.features, "a table needs features"), content.model, None
    inputs = inputs_of(features)
    with locating(test, "the test rows") as cells:
        labelled = transform_labelled(features, cells)
    shard, rows, notes = make_shard(labelled.x, labelled.y, labelled.groups), len(labelled.y), []
    most = defaults.shard_rows_max(model, len(columns_of(features.fairness)))
    if labelled.unlabelled:
        notes.append(f"test {inputs.unlabelled} are left out: {labelled.unlabelled:,}")
    notes += (f"test rows: {note} (--max-tokens)" for note in inputs.describe_cut(labelled.x))
    notes += inputs.describe_base()
    if planner.round_rows is not None:
        model, shard, base = planner.round_rows(
            model, content.recipes if is_new else (), shard, most
        )
        if rows > (used := len(shard.labels)):
            notes.append(
                f"a round uses {used:,} of {rows:,} test rows; `aios model score` takes all"
            )
    elif rows > most:
        notes.append(f"only {most:,} of {rows:,} test rows are used: the chain allows no more")
        shard = shard.select(spread_over(labelled.y, most))
    content = replace(content, shard=write_shard(shard), test_rows=len(shard.labels))
    return replace(content, model=model, base=base or content.base), labelled, notes


def _choose_terms(
    planner: Planner,
    content: TaskContent,
    public: LabelledRows,
    rows: tuple[int, ...],
    wishes: TaskWishes,
    is_trusted: bool,
) -> TaskPlan:
    model, masking, rule = content.model, None, DEFAULT_AGGREGATION.rule
    if wishes.masked:
        masking = choose_masking(len(rows), wishes.mask_groups, wishes.colluders, wishes.dropouts)
    if wishes.aggregation:
        rule = AggregationRule[wishes.aggregation.upper()]
    elif is_trusted and not (masking and masking.groups > 2):  # More groups serve a robust rule.
        rule = AggregationRule.WEIGHTED_MEAN
    chosen = planner.training(model, content.recipes, public.x, rows, wishes)
    training = defaults.choose_plan(model, rows, wishes.privacy, chosen)
    rounds = chosen.rounds or defaults.ROUNDS
    budget = ROUND_BUDGET * rounds if wishes.budget is None else parse_amount(str(wishes.budget))
    terms = {
        "plan": training,
        "aggregation": replace(DEFAULT_AGGREGATION, rule=rule),
        "update_limit": UPDATE_LIMIT_MAX if masking else UPDATE_LIMIT,
        "rounds": rounds,
        "seats": len(rows) if is_trusted or len(rows) > 1 else OPEN_SEATS,
        "updates_min": 1,
        "commit_blocks": defaults.commit_blocks(model, training, max(rows), planner.slowness),
        "reveal_blocks": 40,
        "attest_blocks": 40,
        "budget": budget,
        "bond": AIOS,
        "name": wishes.name or _name_of(require(content.features, "it has features").label.name),
        "patience": defaults.PATIENCE if chosen.patience is None else chosen.patience,
    }
    return TaskPlan(content, terms, wishes.privacy, wishes.fairness, masking, rows)


def _try_publicly(plan: TaskPlan, rows: LabelledRows, wishes: TaskWishes, is_new: bool) -> TaskPlan:
    """The plan with the rate and the clip for its guarantee, and with a share for its start.

    Contributors accept no clip above the usual one. A regression that needs a larger one learns its
    label in larger units, which has the same effect.
    """
    task, features, protection = plan.task, plan.features, wishes.privacy
    public, label = linear_rows(task.model, rows.x, rows.y), features.label
    # A plain fit would undo a mitigation.
    fits = is_new and len(public.y) >= START_ROWS_MIN and not task.plan.mitigation
    tried = try_steps(
        task,
        plan.rows,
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
    training = replace(plan.terms["plan"], learning_rate=round(tried.rate * FIXED_ONE))
    return replace(
        plan,
        content=replace(plan.content, features=features),
        terms={**plan.terms, "plan": training},
        protection=replace(protection, clip=tried.clip),
        start_share=tried.start_share(task) if fits else None,
    )


def _name_of(label: str) -> str:
    letters = unicodedata.normalize("NFKD", label).encode("ascii", "ignore").decode().lower()
    name = "-".join(re.findall("[a-z0-9]+", letters))[:48].rstrip("-")
    try:
        check_name(name)
    except Invalid:
        return "model"
    return name


def _describe_task(task: SubmitTask, rows_min: int) -> Iterator[str]:
    """Each line names the option that changes it. rows_min: of the smallest contributor."""
    model, plan = task.model, task.plan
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
