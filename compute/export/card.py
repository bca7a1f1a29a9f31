"""`README.md` of a model folder: the model card.

`aios verify model` writes the card again and compares it. So once a version of the folder is
released, its words are fixed, also those that come from other modules.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final

from compute.export.card_scores import describe_decision, write_metadata, write_scores
from compute.export.descriptions import (
    counted,
    describe_updates,
    figures_of,
    full_name,
    name_round,
    short_name,
)
from compute.export.graph import describe_input, input_names
from compute.export.manifest import CURVE_FILE, FAIRNESS_FILE, ModelManifest
from compute.export.markup import plain, sentence, table
from compute.export.model import TrainedModel
from compute.export.preparing import PREPARE_SOURCE
from compute.export.review import ModelReview
from compute.export.traits import USUAL_USE
from compute.fairness import words
from compute.features.api import describe_column, describe_notation, inputs_of
from compute.features.document import (
    CategoryFeature,
    ClassLabel,
    Feature,
    FeaturesDocument,
    TextFeature,
)
from p2p_aios.codec.cid import format_cid
from p2p_aios.ledger.compute.trainings.records import TrainingJob
from p2p_aios.ledger.learning.records import Ending, LearningTask
from p2p_aios.units import Cid

_ENDINGS: Final[dict[str | None, str]] = {
    Ending.STOPPED_EARLY: " The task stopped early, because the model no longer improved.",
    Ending.CANCELLED: " The task was cancelled.",
    Ending.NO_WORKERS: " The task ended early, because it found too few contributors.",
}
_TRAINING: Final = """\
{summary}{ending}{warnings}

## Results

{results}

{caveat} The best weights were chosen by their loss, so expect a little less on new rows.{unit}

![The loss and the metrics by round]({curve}){details}

## Fairness

{fairness}

## Protection of the training rows

{protection}. The chain cannot see whether a contributor has applied it.

The updates were {masking}.{colluders}
{scope}"""
_SCOPE: Final = """
An ε counts only the updates of this task. It does not cover the start, which may come from a parent
model or from a fit to public rows without any noise. Nor does it cover the public rows, or what
features and test rows reveal."""
_FAIRNESS: Final = """\
The validators have counted the decisions of the best weights on the test rows. The ideal decision
is the label. The submitter has chosen these rows and groups. Mitigation: {mitigation}.

{tables}

In brackets stands the 95 % confidence interval. A gap is the highest rate minus the lowest one.

![The rates of the groups, and the gaps by round]({picture})"""
_UNMEASURED: Final = """\
Its task has named no sensitive columns. `aios model fairness FOLDER TABLE --group COLUMN` measures
it on any table."""
_CARD: Final = """\
# {heading} {label}

{title}, with {parameters:,} parameters. {training}

## Use it

{use}

## Columns

`features.json` has all details. The order of the columns does not matter, and others are ignored.

{columns}

The label is {label}: {goal}, {classes}.{decision}

## Where it comes from

{origin}

{checks}

No licence is given for this model: ask its owner. Its datasets have their own terms of use.
"""
_CHECKS: Final = """\
`aios verify model FOLDER` compares this card and the other files with the proofs in `proofs.cbor`,
and names what it could not check. It needs no node. Keep your own notes in another file."""
_PREPARE: Final = f"""

This function reads a column of categories or texts for `model.onnx`, exactly as AIOS does:

```python
{PREPARE_SOURCE}```"""
_ONNX: Final = """\
`model.onnx` has the best weights. It takes one input for each column, as the table below says, and
gives `prediction`{probabilities}. Strings must have no blanks around them.
The `.safetensors` files have the exact weights as float64. They need inputs as `features.json`
describes them."""
_NO_ONNX: Final = "There is no `model.onnx`. The `.safetensors` files have the weights as float64."


@dataclass(frozen=True, slots=True)
class CardWords:
    """The parts of a card that differ between the versions of the folder."""

    metadata: str
    use: str
    label: tuple[str, str]
    """The goal, and the classes."""
    decision: str
    checks: str
    describe_input: Callable[[Feature], str]
    describe_training: Callable[[ModelReview], "TrainingWords"]


@dataclass(frozen=True, slots=True)
class TrainingWords:
    """The same for the account of the task, if the model had one."""

    summary: str
    results: str
    protection: str
    scope: str
    warnings: Sequence[str] = ()
    details: Sequence[str] = ()
    has_fairness_doubts: bool = False


def write_card(review: ModelReview, model: TrainedModel, has_onnx: bool) -> str:
    """The text of today's card, in Markdown."""
    said = CardWords(
        metadata=write_metadata(review, model.traits.metadata, has_onnx),
        use=describe_use(model, has_onnx),
        label=inputs_of(model.features).describe_label(),
        decision=describe_decision(model.features),
        checks=_CHECKS,
        describe_input=describe_input,
        describe_training=_describe_training,
    )
    return fill_card(review, model, has_onnx, said)


def fill_card(review: ModelReview, model: TrainedModel, has_onnx: bool, said: CardWords) -> str:
    manifest, label, task = review.manifest, model.features.label, review.proven.task
    record, traits, title = manifest.record, model.traits, plain(model.family.title)
    does, (goal, classes) = traits.verb, said.label
    if task:
        training = _training(review, model, task, said.describe_training(review))
    else:
        training = f"It was {review.proven.origin}."
    return said.metadata + _CARD.format(
        heading=f"{plain(short_name(record))} {does}" if record else f"A model that {does}",
        label=plain(label.name),
        title=traits.opening + title if traits.opening else sentence(title),
        parameters=len(model.parameters),
        training=training,
        use=said.use,
        columns=_columns(model, has_onnx, said.describe_input),
        goal=goal,
        classes=plain(classes),
        decision=said.decision,
        checks=said.checks,
        origin=_origin(manifest, task, review.proven.training),
    )


def describe_use(model: TrainedModel, has_onnx: bool, *, with_code: bool = True) -> str:
    features = model.features
    probabilities = " and `probabilities`" if isinstance(features.label, ClassLabel) else ""
    formats = _ONNX.format(probabilities=probabilities) if has_onnx else _NO_ONNX
    use = model.traits.use or USUAL_USE.format(allow="", more="", formats=formats)
    has_words = any(isinstance(f, CategoryFeature | TextFeature) for f in features.features)
    if not (has_onnx and has_words and with_code):
        return use
    literal = [f.name for f in features.features if isinstance(f, CategoryFeature) and f.is_literal]
    exception = f"\n\nDo not use it for {plain(', '.join(literal))}: give such codes as written."
    return use + _PREPARE + (exception if literal else "")


def _describe_training(review: ModelReview) -> TrainingWords:
    parts, rounds = review.contributors(), counted(len(review.proven.settled), "round")
    used = f"{sum(bool(p.used) for p in parts.values())} of {counted(len(parts), 'contributor')}"
    rows = [["contributor", "updates"], *([f"`{n}`", plain(p.text)] for n, p in parts.items())]
    return TrainingWords(
        summary=f"Its task ran {rounds} on an AIOS network. It has updates of {used}.",
        results=write_results(review.manifest, review.features, review.base),
        protection=review.protection,
        scope="" if review.manifest.guarantee is None else _SCOPE,
        warnings=review.warnings(),
        details=[*write_scores(review), "## Who is in the model", table(rows)],
        has_fairness_doubts=True,
    )


def _training(
    review: ModelReview, model: TrainedModel, task: LearningTask, said: TrainingWords
) -> str:
    manifest, ending = review.manifest, _ENDINGS.get(task.ending, "")
    return _TRAINING.format(
        summary=said.summary,
        warnings="".join(f"\n\n> **Warning:** {sentence(plain(text))}." for text in said.warnings),
        details="".join(f"\n\n{paragraph}" for paragraph in said.details),
        ending=ending if manifest.is_finished else " The task was not finished yet.",
        results=said.results,
        caveat="The test rows of each round were secret until its updates were fixed. Each round "
        "had other rows, so with few of them, the best round may just have had the easiest."
        if task.spec.examiners
        else "The test rows were public, so contributors could have trained on them.",
        unit=" The RMSE has the unit of the label." if "RMSE" in figures_of(manifest.best) else "",
        curve=CURVE_FILE,
        fairness=_fairness(review, model, task, said.has_fairness_doubts),
        protection=sentence(said.protection),
        masking=describe_updates(manifest.masking),
        colluders=_colluders(manifest),
        scope=said.scope,
    )


def _colluders(manifest: ModelManifest) -> str:
    if manifest.masking is None:
        return ""
    what = "The masks" if manifest.guarantee is None else "The masks and ε"
    members = counted(manifest.masking.colluders, "member")
    return f"\n{what} hold if no more than {members} of a group told others what they knew."


def write_results(
    manifest: ModelManifest, features: FeaturesDocument | None, start: Cid | None
) -> str:
    titles = list(figures_of(manifest.best, features) | figures_of(manifest.last, features))
    rows = [["weights", "file", "round", *map(plain, titles), "test rows"]]
    for name, weights in (("best", manifest.best), ("last", manifest.last)):
        file, figures = manifest.weights_file(name == "last"), figures_of(weights, features)
        cells = [figures.get(title, "") for title in titles]
        count = weights.score.rows if weights.score else 0
        rows.append([name, f"`{file}`", name_round(weights, start), *cells, f"{count:,}"])
    return table(rows)


def _fairness(
    review: ModelReview, model: TrainedModel, task: LearningTask, has_doubts: bool
) -> str:
    if why := model.traits.no_fairness:
        return f"It was not measured: {why}."
    if not (course := review.proven.fairness):
        return _UNMEASURED
    report = course[task.best_round or 0]
    summary = [["", ""], *map(list, words.summarise(report).items())]
    tables = (summary, *map(words.group_table, report.columns), words.gap_table(report))
    parts = [table([[*map(plain, row)] for row in rows]) for rows in tables]
    remarks = words.describe_left_out(report)
    if has_doubts:
        remarks += map(sentence, words.describe_no_choice(report))
    parts += (f"{plain(remark)}." for remark in remarks)
    mitigation = words.describe_mitigation(task.spec.plan.mitigation)
    return _FAIRNESS.format(mitigation=mitigation, tables="\n\n".join(parts), picture=FAIRNESS_FILE)


def _origin(manifest: ModelManifest, task: LearningTask | None, job: TrainingJob | None) -> str:
    record, parent, recipe = manifest.record, manifest.parent, manifest.model.recipe
    datasets = task.spec.data.datasets if task and task.spec.data else ()
    datasets += job.order.datasets if job else ()
    doubt = "" if manifest.has_proven_features else " (**not proven**: the chain names none)"
    facts = {
        "model": record and f"`{full_name(record)}`, number {record.number}",
        "started from": parent and f"`{full_name(parent)}`, number {parent.number}",
        "chain": f"`{manifest.chain.hex()}`",
        "task": task and f"`{task.id.hex()}`",
        "training": job and f"`{job.id.hex()}`",
        "best weights": f"`{format_cid(manifest.best.cid)}`",
        "last weights": task and f"`{format_cid(manifest.last.cid)}`",
        "features": f"`{format_cid(manifest.features)}`{doubt}",
        "recipe": recipe and f"`{format_cid(recipe.document)}`",
        "datasets": (task or job)
        and (", ".join(f"`{id.hex()}`" for id in datasets) or "none are named"),
    }
    return table([["", ""], *([name, str(fact)] for name, fact in facts.items() if fact)])


def _columns(model: TrainedModel, has_onnx: bool, onnx_input: Callable[[Feature], str]) -> str:
    rows = [["column", "kind", "values", "in `model.onnx`"]]
    for feature, name in zip(model.features.features, input_names(model.features), strict=True):
        kind, values = describe_column(feature)
        note = "" if name == feature.name else f"; called {plain(name)}"
        if notation := describe_notation(feature):
            values += f"; {notation}"
            note += "; convert its notation first"
        rows.append([plain(feature.name), kind, plain(values), onnx_input(feature) + note])
    return table([row if has_onnx else row[:-1] for row in rows])
