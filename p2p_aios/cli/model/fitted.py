"""What `aios model show` prints about the folder of a training job."""

from pathlib import Path

from compute.export.api import ModelManifest
from compute.fitting.folder.api import compare_scores, list_weaknesses, read_bought, read_fit
from p2p_aios.cli.shell.display import emit_fields, emit_json, print_table, warn
from p2p_aios.cli.shell.session import current
from p2p_aios.codec import schema
from p2p_aios.codec.cid import format_cid
from p2p_aios.system.terminal import say


def tell_fitted(folder: str, manifest: ModelManifest) -> None:
    saved = read_fit(Path(folder))
    proof, model, bought = saved.proof, saved.model, read_bought(Path(folder), saved.proof)
    datasets = [id.hex() for id in bought.best.order.datasets] if bought else []
    origin = {
        "training": bought and bought.best.id.hex(),
        "data": proof.best.recipe.data.hex(),
        "trials": len(proof.trials),
        "parts": len(proof.best.states),
    }
    if current().is_json:
        added = {
            "datasets": datasets,
            "baseline": schema.to_json(saved.result.baseline),
            "columns": schema.to_json(model.features),
            "warnings": list(list_weaknesses(saved)),
        }
        emit_json({"folder": folder, **schema.to_json(manifest), **origin, **added})
        return
    fields = {
        "folder": folder,
        "model": model.family.title,
        model.traits.verb: model.features.label.name,
        "weights": format_cid(manifest.best.cid),
        **origin,
        "datasets": ", ".join(datasets),
    }
    emit_fields({name: text for name, text in fields.items() if text})
    scores = compare_scores(saved)
    say()
    print_table(scores.head, scores.rows)
    say(scores.note)
    for weakness in list_weaknesses(saved):
        warn(weakness)
