"""Writes the latest model of each old task as a model folder."""

from collections import Counter, defaultdict
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from compute.exact.parameters import read_model
from compute.export import manifest as files
from compute.export.api import AllowedFamily, TrainedModel, WeightsLayout, encode_onnx
from compute.export.descriptions import describe_figures
from compute.export.manifest import ModelManifest, RoundWeights, format_manifest, plain_features
from compute.features.api import format_features
from p2p_aios.codec.cid import parse_cid
from p2p_aios.types.learning import Score
from p2p_aios.types.model import Activation, ModelKind, ModelSpec
from p2p_aios.units import Cid, Hash
from testnet.migration.old_chain import OldState, ShowShare
from testnet.migration.records import OldRecord

_CARD: Final = """\
# A model from an earlier AIOS chain

`aios db migrate` made this folder from a chain of AIOS 0.1.0a1. It has the latest weights of
one task, which need not be its best ones.

| | |
| --- | --- |
| model | {title} |
| old chain | `{chain}` |
| task | `{task[id]}`, {ending} |
| submitter | `{task[submitter]}` |
| weights | `{task[model]}`, from round {round} |
| results | {figures}, on {rows:,} test rows |

The results are those that the old validators recorded. The test rows were public, so contributors
could have trained on them. The task asked for no protection of the training rows.

**This folder has no proofs**, so `aios verify model` cannot confirm it. The new chain knows neither
the task nor the model. `aios model import FOLDER --name NAME` records the model there.

## Use it

```sh
aios model predict FOLDER new.csv --no-header -o predictions.csv
```

The old chain kept no names of columns or classes. The model takes {columns} numbers, in the order
and scale of its training, and predicts a class from 0 to {label}. `model.safetensors` has the exact
weights, and `model.onnx` has the same model for other tools.
"""


def write_models(
    folder: Path, state: OldState, read_blob: Callable[[Cid], bytes | None], show: ShowShare
) -> tuple[list[str], list[str]]:
    """Returns the ids of the tasks whose models were written, and of those whose weights are gone.

    A task that never changed its base model is in neither list.
    """
    rounds = defaultdict(list)
    for record in state.tables["rounds"]:
        rounds[record["task"]].append(record)
    trained = [task for task in state.tables["tasks"] if task["model"] != task["spec"]["base"]]
    written: list[str] = []
    gone: list[str] = []
    for number, task in enumerate(trained):
        show(number / len(trained))
        blob = read_blob(parse_cid(task["model"]))
        if blob is not None:
            manifest = _manifest(state.chain_id, task, rounds[task["id"]])
            _write_model(folder / task["id"], manifest, task, blob)
        (gone if blob is None else written).append(task["id"])
    return written, gone


def _manifest(chain_id: Hash, task: OldRecord, rounds: Sequence[OldRecord]) -> ModelManifest:
    shape = task["spec"]["model"]
    kind, activation = ModelKind[shape["kind"].upper()], Activation[shape["activation"].upper()]
    spec = ModelSpec(kind, tuple(shape["layers"]), activation)
    last = [record for record in rounds if record["phase"] == "settled"][-1]
    score = Score(**last["settled"]["score"])
    weights = RoundWeights(parse_cid(task["model"]), last["number"], score)
    updates = Counter(seat["worker"] for r in rounds for seat in r["seats"] if seat["update"])
    return ModelManifest(
        version=files.VERSION,
        chain=chain_id,
        record=None,
        parent=None,
        task=Hash(bytes.fromhex(task["id"])),
        is_finished=task["status"] == "finished",
        protection=None,
        passes=task["spec"]["plan"]["epochs"] * max(updates.values()),
        model=spec,
        features=plain_features(spec).cid,
        has_proven_features=True,
        tensors=AllowedFamily(spec).tensors(),
        best=weights,
        last=weights,
    )


def _write_model(folder: Path, manifest: ModelManifest, task: OldRecord, blob: bytes) -> None:
    spec, weights = manifest.model, manifest.last
    model = TrainedModel(plain_features(spec), AllowedFamily(spec), read_model(blob, spec))
    card = _CARD.format(
        title=model.family.title,
        chain=manifest.chain.hex(),
        task=task,
        ending="finished" if manifest.is_finished else "not finished",
        round=weights.round,
        figures=describe_figures(weights, spec),
        rows=weights.score.rows if weights.score else 0,
        columns=spec.layers[0],
        label=spec.layers[-1] - 1,
    )
    contents = {
        files.MANIFEST_FILE: format_manifest(manifest),
        files.FEATURES_FILE: format_features(model.features),
        files.BEST_FILE: WeightsLayout(manifest.tensors, None).encode(model.parameters),
        files.ONNX_FILE: encode_onnx(model, has_metadata=True, has_patterns=True),
        files.CARD_FILE: card.encode(),
    }
    folder.mkdir(parents=True)
    for name, content in contents.items():
        if content is not None:
            (folder / name).write_bytes(content)
