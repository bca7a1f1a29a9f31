"""`README.md` of a model folder: the model card."""

import re
from typing import Final

from compute.export.descriptions import (
    UNCHECKED,
    describe_protection,
    describe_updates,
    figures_of,
    full_name,
    short_name,
)
from compute.export.graph import describe_input, input_names
from compute.export.lora_card import describe_use
from compute.export.manifest import CURVE_FILE, FAIRNESS_FILE, ModelManifest
from compute.export.model import TrainedModel
from compute.export.proofs import ProvenModel
from compute.export.recommending import is_recommender
from compute.fairness import words
from compute.features.document import AnswerLabel, ClassLabel
from compute.features.summary import describe_column, describe_label
from p2p_aios.codec.cid import format_cid
from p2p_aios.ledger.learning.records import Ending, LearningTask
from p2p_aios.system.terminal import escape
from p2p_aios.types.learning import Verdict
from p2p_aios.types.model import Objective

_MARKUP: Final = re.compile(r"[\\`*_\[\]<>|&#~!$:@]")
_ENDINGS: Final[dict[str | None, str]] = {
    Ending.STOPPED_EARLY: " The task stopped early, because the model no longer improved.",
    Ending.CANCELLED: " The task was cancelled.",
    Ending.NO_WORKERS: " The task ended early, because it found too few contributors.",
}
_TRAINING: Final = """\
{contributors} trained it on an AIOS network, in {rounds}.{ending}

## Results

{results}

{caveat} The best weights were chosen by their loss, so expect a little less on new rows.{unit}

![The loss and the metrics by round]({curve})

## Fairness

{fairness}

## Protection of the training rows

{protection}. The chain cannot see whether a contributor has applied it.

The updates were {masking}.{colluders}
{scope}"""
_SCOPE: Final = """
An ε counts only the updates of this task. It does not cover what a parent model or other first
weights had learned before, nor what features and test rows reveal."""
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

The label is {label}: {goal}, {classes}.

## Where it comes from

{origin}

`aios verify model FOLDER` checks these facts, the weights and their scores with the proofs in
`proofs.cbor`. It needs no node.

No licence is given for this model: ask its owner. Its datasets have their own terms of use.
"""
_USE: Final = """\
```sh
aios model predict FOLDER new.csv -o predictions.csv{allow}
```

```python
from compute.export.model import load_model

predictions = load_model("FOLDER"{allow_python}).predict(frame)
```

{formats}"""
_RECOMMEND: Final = """\
```sh
aios model recommend FOLDER ITEM ITEM
aios model score FOLDER TABLE
```

```python
from compute.export.model import load_model
from compute.export.recommending import Recommender

ranking = Recommender(load_model("FOLDER")).recommend(["ITEM", "ITEM"])
```

A test row holds out one item of a user. It is a hit if the model ranks this item among the first
five that the user lacks. Accuracy counts only the highest of all outputs.

There is no `model.onnx`. The `.safetensors` files have the exact weights as float64. Inputs and
outputs are in the order of the classes in `features.json`, and the input of a known item is 1."""
_ONNX: Final = """\
`model.onnx` has the best weights. It takes one input for each column, as the table below says, and
gives `prediction`{probabilities}. Strings must have no blanks around them.
The `.safetensors` files have the exact weights as float64. They need inputs as `features.json`
describes them."""
_NO_ONNX: Final = """\
There is no `model.onnx` for this kind of model. Its results differ a little between machines.
The `.safetensors` files have the tensors that training changes, as float64."""


def write_card(
    manifest: ModelManifest, model: TrainedModel, proven: ProvenModel, has_onnx: bool
) -> str:
    """The text of the card, in Markdown."""
    label, record, task = model.features.label, manifest.record, proven.task
    goal, classes = describe_label(model.features)
    probabilities = " and `probabilities`" if isinstance(label, ClassLabel) else ""
    lora = model.family.lora
    module = (model.family.recipe or manifest.model).module
    use = _USE.format(
        allow=f" --allow-module {module}" if module else "",
        allow_python=f', allow_modules=["{module}"]' if module else "",
        formats=_ONNX.format(probabilities=probabilities) if has_onnx else _NO_ONNX,
    )
    does = "answers" if isinstance(label, AnswerLabel) else "predicts"
    if is_recommender(model):
        does, use = "recommends", _RECOMMEND
    return _CARD.format(
        heading=f"{_plain(short_name(record))} {does}" if record else f"A model that {does}",
        label=_plain(label.name),
        title=f"It is {_plain(model.family.title)}"
        if lora
        else _sentence(_plain(model.family.title)),
        parameters=len(model.parameters),
        training=_training(manifest, model, task, proven) if task else f"It was {UNCHECKED}.",
        use=use if lora is None else describe_use(lora),
        columns=_columns(model, has_onnx),
        goal=goal,
        classes=_plain(classes),
        origin=_origin(manifest, task),
    )


def _training(
    manifest: ModelManifest, model: TrainedModel, task: LearningTask, proven: ProvenModel
) -> str:
    settled = [view for view in proven.rounds if view.score is not None]
    seats = [seat for view in settled for seat in view.seats if seat.verdict is Verdict.ACCEPTED]
    ending = _ENDINGS.get(task.ending, "")
    return _TRAINING.format(
        contributors=_counted(len({seat.worker for seat in seats}), "contributor"),
        rounds=_counted(len(settled), "round"),
        ending=ending if manifest.is_finished else " The task was not finished yet.",
        results=_results(manifest),
        caveat="The test rows of each round were secret until its updates were fixed. Each round "
        "had other rows, so with few of them, the best round may just have had the easiest."
        if task.spec.examiners
        else "The test rows were public, so contributors could have trained on them.",
        unit=" The RMSE has the unit of the label." * ("RMSE" in figures_of(manifest.best)),
        curve=CURVE_FILE,
        fairness=_fairness(model, task, proven.fairness),
        protection=_sentence(describe_protection(manifest)),
        masking=describe_updates(manifest.masking),
        colluders=_colluders(manifest),
        scope=_SCOPE if manifest.protection and manifest.protection.noise else "",
    )


def _colluders(manifest: ModelManifest) -> str:
    if manifest.masking is None:
        return ""
    what = "The masks" if manifest.guarantee is None else "The masks and ε"
    members = _counted(manifest.masking.colluders, "member")
    return f"\n{what} hold if no more than {members} of a group told others what they knew."


def _results(manifest: ModelManifest) -> str:
    titles = list(figures_of(manifest.best) | figures_of(manifest.last))
    rows = [["weights", "file", "round", *map(_plain, titles), "test rows"]]
    for name, weights in (("best", manifest.best), ("last", manifest.last)):
        file, figures = manifest.weights_file(name == "last"), figures_of(weights)
        cells = [figures.get(title, "") for title in titles]
        count = weights.score.rows if weights.score else 0
        rows.append([name, f"`{file}`", str(weights.round), *cells, f"{count:,}"])
    return _table(rows)


def _fairness(model: TrainedModel, task: LearningTask, course: words.Course) -> str:
    if is_recommender(model):
        return "It was not measured: AIOS compares groups by decisions, not by rankings."
    if task.spec.model.objective is Objective.CHAT:
        return "It was not measured: a chat makes no decisions that groups could compare."
    if not course:
        return _UNMEASURED
    report = course[task.best_round or 0]
    summary = [["", ""], *map(list, words.summarise(report).items())]
    tables = (summary, *map(words.group_table, report.columns), words.gap_table(report))
    parts = [_table([[*map(_plain, row)] for row in table]) for table in tables]
    parts += (f"{_plain(sentence)}." for sentence in words.describe_left_out(report))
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
    return _table([["", ""], *([name, str(fact)] for name, fact in facts.items() if fact)])


def _columns(model: TrainedModel, has_onnx: bool) -> str:
    rows = [["column", "kind", "values", "in `model.onnx`"]]
    for feature, name in zip(model.features.features, input_names(model.features), strict=True):
        kind, values = describe_column(feature)
        renamed = "" if name == feature.name else f"; called {_plain(name)}"
        rows.append([_plain(feature.name), kind, _plain(values), describe_input(feature) + renamed])
    return _table([row if has_onnx else row[:-1] for row in rows])


def _table(rows: list[list[str]]) -> str:
    """The first row has the titles."""
    lines = [rows[0], ["---"] * len(rows[0]), *rows[1:]]
    return "\n".join(f"| {' | '.join(cells)} |" for cells in lines)


def _sentence(text: str) -> str:
    return text[0].upper() + text[1:]


def _counted(count: int, noun: str) -> str:
    return f"{count} {noun}{'s' * (count != 1)}"


def _plain(text: str) -> str:
    """Text of a user, so that Markdown shows it as it is."""
    return _MARKUP.sub(lambda match: f"\\{match[0]}", escape(text))
