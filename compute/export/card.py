"""`README.md` of a model folder: the model card."""

import re
from typing import Final

from compute.exact.quantize import ONE
from compute.export.graph import describe_input, input_names
from compute.export.manifest import CURVE_FILE, ModelManifest
from compute.export.model import TrainedModel
from compute.export.proofs import ProvenTask
from compute.features.document import ClassLabel
from compute.features.summary import describe_column
from p2p_aios.codec.cid import format_cid
from p2p_aios.types.learning import Verdict

_MARKUP: Final = re.compile(r"[\\`*_\[\]<>|&#~!$:@]")
_CARD: Final = """\
# A model that predicts {label}

{title}, with {parameters:,} parameters. {contributors} trained it on an AIOS network, in {rounds}.\
{unfinished}

## Results

| weights | file | round | accuracy | loss of a row | test rows |
|---|---|---|---|---|---|
{results}

{caveat} The best weights were chosen by these scores, so expect a little less on new rows.

![Accuracy, loss and payments by round]({curve})

## Use it

```sh
aios model predict FOLDER new.csv -o predictions.csv{allow}
```

```python
from compute.export.model import load_model

predictions = load_model("FOLDER"{allow_python}).predict(frame)
```

{formats}

## Columns

`features.json` has all details. The order of the columns does not matter, and others are ignored.

{columns}

The label is {label}: {goal}, {classes}.

## Where it comes from

| | |
|---|---|
| chain | `{chain}` |
| task | `{task}` |
| best weights | `{best}` |
| last weights | `{last}` |
| features | `{features}` |
| datasets | {datasets} |

`aios verify model FOLDER` checks the weights and their scores with the proofs in `proofs.cbor`. It
needs no node.
"""
_ONNX: Final = """\
`model.onnx` has the best weights. It takes one input for each column, as the table below says, and
gives `prediction`{probabilities}. Strings must have no blanks around them.
The `.safetensors` files have the exact weights as float64. They need inputs as `features.json`
describes them."""
_NO_ONNX: Final = """\
There is no `model.onnx` for this kind of model. Its results differ a little between machines.
The `.safetensors` files have its exact parameters as float64, in the order of `model.json`."""


def write_card(
    manifest: ModelManifest, model: TrainedModel, proven: ProvenTask, has_onnx: bool
) -> str:
    """The text of the card, in Markdown."""
    spec, label, module = proven.task.spec, model.features.label, manifest.model.module
    settled = [view for view in proven.rounds if view.score is not None]
    seats = [seat for view in settled for seat in view.seats if seat.verdict is Verdict.ACCEPTED]
    goal, classes = describe_column(label)
    probabilities = " and `probabilities`" if isinstance(label, ClassLabel) else ""
    datasets = () if spec.data is None else spec.data.datasets
    title = _plain(model.family.title)
    return _CARD.format(
        label=_plain(label.name),
        title=title[0].upper() + title[1:],
        parameters=len(model.parameters),
        contributors=_counted(len({seat.worker for seat in seats}), "contributor"),
        rounds=_counted(len(settled), "round"),
        unfinished="" if manifest.is_finished else " The task was not finished yet.",
        results=_results(manifest),
        caveat="The test rows of each round were secret until its updates were fixed."
        if spec.examiners
        else "The test rows were public, so contributors could have trained on them.",
        curve=CURVE_FILE,
        allow=f" --allow-module {module}" if module else "",
        allow_python=f', allow_modules=["{module}"]' if module else "",
        formats=_ONNX.format(probabilities=probabilities) if has_onnx else _NO_ONNX,
        columns=_columns(model, has_onnx),
        goal=goal,
        classes=_plain(classes),
        chain=manifest.chain.hex(),
        task=manifest.task.hex(),
        best=format_cid(manifest.best.cid),
        last=format_cid(manifest.last.cid),
        features=format_cid(manifest.features),
        datasets=", ".join(f"`{id.hex()}`" for id in datasets) or "the task names none",
    )


def _results(manifest: ModelManifest) -> str:
    return "\n".join(
        f"| {name} | `{manifest.weights_file(name == 'last')}` | {weights.round} "
        f"| {100 * score.correct / rows:.1f} % | {score.loss / ONE / rows:.4f} | {score.rows:,} |"
        for name, weights in (("best", manifest.best), ("last", manifest.last))
        for score, rows in [(weights.score, max(1, weights.score.rows))]
    )


def _columns(model: TrainedModel, has_onnx: bool) -> str:
    rows = [["column", "kind", "values", "in `model.onnx`"], ["---"] * 4]
    for feature, name in zip(model.features.features, input_names(model.features), strict=True):
        kind, values = describe_column(feature)
        renamed = "" if name == feature.name else f"; called {_plain(name)}"
        rows.append([_plain(feature.name), kind, _plain(values), describe_input(feature) + renamed])
    return "\n".join(f"| {' | '.join(row if has_onnx else row[:-1])} |" for row in rows)


def _counted(count: int, noun: str) -> str:
    return f"{count} {noun}{'s' * (count != 1)}"


def _plain(text: str) -> str:
    """Text of a user, so that Markdown shows it as it is."""
    return _MARKUP.sub(lambda match: f"\\{match[0]}", text)
