"""`README.md` of a model folder: the model card.

`aios verify model` writes the card again and compares it. So once a version of the folder is
released, its words are fixed, also those that come from other modules.
"""

from typing import Final

from compute.export import first_card
from compute.export.card_scores import describe_decision, write_metadata, write_scores
from compute.export.descriptions import (
    counted,
    describe_protection,
    describe_stated,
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
from compute.features.document import CategoryFeature, ClassLabel, TextFeature
from p2p_aios.codec.cid import format_cid
from p2p_aios.ledger.learning.records import Ending, LearningTask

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


def write_card(review: ModelReview, model: TrainedModel, has_onnx: bool) -> str:
    """The text of the card, in Markdown, for the version of the manifest."""
    manifest, features, is_first = review.manifest, model.features, review.manifest.is_first_version
    label, record, task = features.label, manifest.record, review.proven.task
    goal, classes = first_card.label(features) if is_first else inputs_of(features).describe_label()
    stated = review.proven.stated
    traits, title = model.traits, plain(model.family.title)
    does, use = traits.verb, describe_use(model, has_onnx, is_first)
    metadata = "" if is_first else write_metadata(review, traits.metadata, has_onnx)
    return metadata + _CARD.format(
        heading=f"{plain(short_name(record))} {does}" if record else f"A model that {does}",
        label=plain(label.name),
        title=traits.opening + title if traits.opening else sentence(title),
        parameters=len(model.parameters),
        training=_training(review, model, task) if task else f"It was {describe_stated(stated)}.",
        use=use,
        columns=_columns(model, has_onnx, is_first),
        goal=goal,
        classes=plain(classes),
        decision="" if is_first else describe_decision(features),
        checks=first_card.CHECKS if is_first else _CHECKS,
        origin=_origin(manifest, task),
    )


def describe_use(model: TrainedModel, has_onnx: bool, is_first: bool = False) -> str:
    features = model.features
    probabilities = " and `probabilities`" if isinstance(features.label, ClassLabel) else ""
    formats = _ONNX.format(probabilities=probabilities) if has_onnx else _NO_ONNX
    use = model.traits.use or USUAL_USE.format(allow="", more="", formats=formats)
    has_words = any(isinstance(f, CategoryFeature | TextFeature) for f in features.features)
    return use + (_PREPARE if has_onnx and has_words and not is_first else "")


def _training(review: ModelReview, model: TrainedModel, task: LearningTask) -> str:
    manifest, ending = review.manifest, _ENDINGS.get(task.ending, "")
    if manifest.is_first_version:
        summary, protection = first_card.summary(review.proven), first_card.protection(manifest)
        has_epsilon, warnings, details = (
            bool(manifest.protection and manifest.protection.noise),
            [],
            [],
        )
    else:
        parts, rounds = review.contributors(), counted(len(review.proven.settled), "round")
        used = (
            f"{sum(bool(p.used) for p in parts.values())} of {counted(len(parts), 'contributor')}"
        )
        summary = f"Its task ran {rounds} on an AIOS network. It has updates of {used}."
        protection, has_epsilon = review.protection, manifest.guarantee is not None
        rows = [["contributor", "updates"], *([f"`{n}`", plain(p.text)] for n, p in parts.items())]
        warnings = review.warnings()
        details = [*write_scores(review), "## Who is in the model", table(rows)]
    return _TRAINING.format(
        summary=summary,
        warnings="".join(f"\n\n> **Warning:** {sentence(plain(text))}." for text in warnings),
        details="".join(f"\n\n{paragraph}" for paragraph in details),
        ending=ending if manifest.is_finished else " The task was not finished yet.",
        results=_results(review),
        caveat="The test rows of each round were secret until its updates were fixed. Each round "
        "had other rows, so with few of them, the best round may just have had the easiest."
        if task.spec.examiners
        else "The test rows were public, so contributors could have trained on them.",
        unit=" The RMSE has the unit of the label." if "RMSE" in figures_of(manifest.best) else "",
        curve=CURVE_FILE,
        fairness=_fairness(review, model, task),
        protection=sentence(protection),
        masking=describe_updates(manifest.masking),
        colluders=_colluders(manifest),
        scope=(first_card.SCOPE if manifest.is_first_version else _SCOPE) if has_epsilon else "",
    )


def _colluders(manifest: ModelManifest) -> str:
    if manifest.masking is None:
        return ""
    what = "The masks" if manifest.guarantee is None else "The masks and ε"
    members = counted(manifest.masking.colluders, "member")
    return f"\n{what} hold if no more than {members} of a group told others what they knew."


def _results(review: ModelReview) -> str:
    manifest = review.manifest
    features = None if manifest.is_first_version else review.features
    start = None if manifest.is_first_version else review.base
    titles = list(figures_of(manifest.best, features) | figures_of(manifest.last, features))
    rows = [["weights", "file", "round", *map(plain, titles), "test rows"]]
    for name, weights in (("best", manifest.best), ("last", manifest.last)):
        file, figures = manifest.weights_file(name == "last"), figures_of(weights, features)
        cells = [figures.get(title, "") for title in titles]
        count = weights.score.rows if weights.score else 0
        rows.append([name, f"`{file}`", name_round(weights, start), *cells, f"{count:,}"])
    return table(rows)


def _fairness(review: ModelReview, model: TrainedModel, task: LearningTask) -> str:
    if why := model.traits.no_fairness:
        return f"It was not measured: {why}."
    if not (course := review.proven.fairness):
        return _UNMEASURED
    report = course[task.best_round or 0]
    summary = [["", ""], *map(list, words.summarise(report).items())]
    tables = (summary, *map(words.group_table, report.columns), words.gap_table(report))
    parts = [table([[*map(plain, row)] for row in rows]) for rows in tables]
    remarks = words.describe_left_out(report)
    if not review.manifest.is_first_version:
        remarks += map(sentence, words.describe_no_choice(report))
    parts += (f"{plain(remark)}." for remark in remarks)
    mitigation = words.describe_mitigation(task.spec.plan.mitigation)
    return _FAIRNESS.format(mitigation=mitigation, tables="\n\n".join(parts), picture=FAIRNESS_FILE)


def _origin(manifest: ModelManifest, task: LearningTask | None) -> str:
    record, parent, recipe = manifest.record, manifest.parent, manifest.model.recipe
    datasets = task.spec.data.datasets if task and task.spec.data else ()
    doubt = "" if manifest.has_proven_features else " (**not proven**: the chain names none)"
    facts = {
        "model": record and f"`{full_name(record)}`, number {record.number}",
        "started from": parent and f"`{full_name(parent)}`, number {parent.number}",
        "chain": f"`{manifest.chain.hex()}`",
        "task": task and f"`{task.id.hex()}`",
        "best weights": f"`{format_cid(manifest.best.cid)}`",
        "last weights": task and f"`{format_cid(manifest.last.cid)}`",
        "features": f"`{format_cid(manifest.features)}`{doubt}",
        "recipe": recipe and f"`{format_cid(recipe.document)}`",
        "datasets": task and (", ".join(f"`{id.hex()}`" for id in datasets) or "none are named"),
    }
    return table([["", ""], *([name, str(fact)] for name, fact in facts.items() if fact)])


def _columns(model: TrainedModel, has_onnx: bool, is_first: bool) -> str:
    onnx_input = first_card.onnx_input if is_first else describe_input
    rows = [["column", "kind", "values", "in `model.onnx`"]]
    for feature, name in zip(model.features.features, input_names(model.features), strict=True):
        kind, values = describe_column(feature)
        note = "" if name == feature.name else f"; called {plain(name)}"
        if notation := describe_notation(feature):
            values += f"; {notation}"
            note += "; convert its notation first"
        rows.append([plain(feature.name), kind, plain(values), onnx_input(feature) + note])
    return table([row if has_onnx else row[:-1] for row in rows])


def list_warnings(review: ModelReview) -> tuple[str, ...]:
    """List the weaknesses of a model, and those of an old card."""
    manifest, warnings = review.manifest, review.warnings()
    if manifest.is_first_version:
        warnings.append("the card is of version 1, which names no weakness of a model")
        if first_card.protection(manifest) != describe_protection(manifest):
            warnings.append("the ε on the card is no guarantee: the task gave none")
    return tuple(warnings)
