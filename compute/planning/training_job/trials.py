"""Plans the trials of a training: their settings, their parts, and their blobs."""

from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

from compute.export.manifest import TRAINING_VERSION
from compute.features.document import NumberLabel, tokens_of
from compute.fitting.api import (
    PART_MS,
    FitOptions,
    FitPlan,
    PlannedTrial,
    TrainingRecipe,
    describe_settings,
    hash_data,
)
from compute.fitting.formats import CHECKPOINT_BYTES_MAX, STEPS_MAX, VERSION
from compute.fitting.learner import TrialSettings, learner_of
from compute.fitting.parts import PART_MS_MAX
from compute.planning.training_job.examples import (
    TrainingExamples,
    as_wishes,
    prepare_examples,
)
from compute.planning.wishes import wrong_wish
from compute.pretrained.api import (
    FOR_CHATS,
    HEAD_UNUSED,
    OnStep,
    Pretrained,
    check_learns_texts,
    open_base,
    quietly,
)
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid
from p2p_aios.types.trainings import TRAINING_INPUTS_MAX, TRAINING_PARTS_MAX, TrainingWork
from p2p_aios.units import Cid

ROWS_BYTES_MAX: Final = 255 << 20
"""With the recipe, that is as much as a node fetches for a job."""
_DRAWS_MAX: Final = 512


def plan_training(
    source: Any,
    options: FitOptions,
    on_step: OnStep = quietly,
    part_ms: int = PART_MS,
    *,
    repeats: int | None = None,
    reads_types: bool = True,
) -> FitPlan:
    """Plan a training from a path, or from what `as_table` takes.

    part_ms: the counted work of a part, which has at least one step. It changes no weight.
    repeats: the version of the folder whose training this repeats. Its options name its person.
    reads_types: False plans as AIOS 0.14.0 did; see `TaskWishes`.
    Raises Invalid: `wish_malformed`, `label_unfit`, `cell_unfit`, `too_few_rows`, `too_many_rows`,
    `training_too_large`, and as `load_table`, `choose_features` and `open_base`.
    """
    as_wishes(options)  # A wrong option is refused before any download.
    warnings: list[str] = []
    check = check_learns_texts if options.label else _check_learns_chats
    if options.base and open_base(options.base, on_step, check=check).head:
        warnings.append(HEAD_UNUSED)
    on_step("preparing the rows", 0)
    examples = prepare_examples(source, options, warnings.append, repeats, reads_types=reads_types)
    options = replace(options, person=examples.person)
    warnings += examples.doubts
    on_step("preparing the rows", 0.7)
    chosen = _choose_trials(examples, options)
    if len(chosen) < options.search:
        warnings.append(f"the options leave only {len(chosen)} different settings for --search")
    pieces = learner_of(examples.kind).write_rows(examples.rows)
    if (size := sum(map(len, pieces))) > ROWS_BYTES_MAX or len(pieces) > TRAINING_INPUTS_MAX:
        sizes = f"{size / 2**20:,.1f} MiB, and a training takes {ROWS_BYTES_MAX >> 20}"
        raise Invalid("too_many_rows", f"the prepared rows have {sizes}; use fewer rows or columns")
    inputs = tuple(map(cid_of, pieces))
    trials = tuple(_plan_trial(examples, own, inputs, options.seed, part_ms) for own in chosen)
    blobs = dict(zip(inputs, pieces, strict=True))
    blobs |= {trial.work.recipe: schema.encode(trial.recipe) for trial in trials}
    on_step("preparing the rows", 1)
    notes = (*examples.notes, *_describe(trials))
    features, version = examples.rows.features, repeats or TRAINING_VERSION
    return FitPlan(options, features, trials, blobs, notes, (*warnings,), examples.doubts, version)


def _check_learns_chats(pretrained: Pretrained) -> None:
    check_learns_texts(pretrained)
    if not pretrained.architecture.is_decoder:
        raise wrong_wish("label", f"is needed: an encoder cannot learn chats. {FOR_CHATS}")


def _choose_trials(examples: TrainingExamples, options: FitOptions) -> list[TrialSettings]:
    """The default, and then draws that are new and within the limits."""
    learner = learner_of(examples.kind)
    chosen = [learner.choose(examples.rows, options, 0)]
    _check_limits(chosen[0])
    for draw in range(1, _DRAWS_MAX):
        if len(chosen) == options.search:
            break
        with suppress(Invalid):
            _check_limits(trial := learner.choose(examples.rows, options, draw))
            if trial not in chosen:
                chosen.append(trial)
    return chosen


def _check_limits(trial: TrialSettings) -> None:
    if trial.checkpoint_bytes > CHECKPOINT_BYTES_MAX:
        size = f"{trial.checkpoint_bytes / 2**20:,.0f} MiB"
        why = f"its state would have {size}, and must stay below 64; choose a smaller model"
    elif trial.step_us > 1000 * PART_MS_MAX:
        why = "a single step would take too long; choose a smaller --batch or model"
    elif trial.steps > min(STEPS_MAX, TRAINING_PARTS_MAX * _count_steps(trial, PART_MS)):
        why = f"it needs more than {TRAINING_PARTS_MAX:,} parts; use fewer --epochs or rows"
    else:
        return
    raise Invalid("training_too_large", f"this training is too large: {why}")


def _count_steps(trial: TrialSettings, part_ms: int) -> int:
    return max(1, 1000 * min(part_ms, PART_MS_MAX) // max(1, trial.step_us))


def _plan_trial(
    examples: TrainingExamples,
    trial: TrialSettings,
    inputs: tuple[Cid, ...],
    seed: int,
    part_ms: int,
) -> PlannedTrial:
    features = examples.rows.features
    label, tokens, document = features.label, tokens_of(features), features.cid
    parts = min(TRAINING_PARTS_MAX, -(-trial.steps // _count_steps(trial, part_ms)))
    recipe = TrainingRecipe(
        version=VERSION,
        learner=examples.kind,
        settings=trial.settings,
        seed=seed,
        steps=trial.steps,
        part_steps=-(-trial.steps // parts),  # All parts cost the same, so they are alike.
        features=document,
        data=hash_data(document, inputs),
        rows=examples.rows.split,
        label_scale=label.scale if isinstance(label, NumberLabel) else "1",
    )
    base = tokens.base if tokens else None
    work = TrainingWork(cid_of(schema.encode(recipe)), inputs, recipe.parts, base)
    work_ms = -(-recipe.part_steps * trial.step_us // 1000)
    return PlannedTrial(recipe, work, work_ms, trial.checkpoint_bytes)


def _describe(trials: tuple[PlannedTrial, ...]) -> list[str]:
    recipe = trials[0].recipe
    settings = ", ".join(f"{name} {value}" for name, value in describe_settings(recipe).items())
    others = f"; the first of {len(trials)} trials" if len(trials) > 1 else ""
    rows = recipe.rows
    return [
        f"model: {recipe.learner.name.lower()}, {settings}{others} (--model, --search)",
        f"rows: {rows.train:,} to train, {rows.validation:,} to validate, {rows.test:,} to test",
    ]
