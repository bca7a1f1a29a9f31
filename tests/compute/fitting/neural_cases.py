"""Small trainings of each kind that the neural learners know."""

from dataclasses import replace
from random import Random

import pyarrow as pa

from compute.fitting.api import FitOptions, hash_data, read_state, run_part
from compute.fitting.matrices import read_matrix, write_matrix
from compute.fitting.neural.lora import LoraSettings
from compute.fitting.neural.mlp import MlpSettings
from compute.planning.training_job import plan_training
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from tests.compute.pretrained import tiny, tuning

CASES = ("classes", "numbers", "texts", "scored texts", "head", "chats")


def points(rows, label):
    """No linear model can learn either label."""
    chance = Random(0)
    a, b = ([round(chance.random() * 2 - 1, 3) for _ in range(rows)] for _ in "ab")
    products = [x * y for x, y in zip(a, b, strict=True)]
    y = products if label == "numbers" else ["same" if p > 0 else "other" for p in products]
    return pa.table({"a": a, "b": b, "y": y})


def plan_case(case, folder, rows=40, part_ms=60_000, **options):
    if case in ("classes", "numbers"):
        table, usual = points(rows, case), {"label": "y", "model": "mlp"}
    else:
        config = tiny.LLAMA if case == "chats" else tiny.BERT
        if not (base := folder / config["model_type"]).exists():
            tiny.write_pretrained(base, config)
        table = tuning.chats(rows) if case == "chats" else tuning.texts(rows)
        usual = {"base": str(base), "label": table.column_names[-1]}
    if case == "scored texts":
        shares = [text.count("a") / len(text) for text in table["text"].to_pylist()]
        table, usual["goal"] = table.set_column(1, "intent", [shares]), "regression"
    if case == "head":
        usual["lora_layers"] = 0
    return plan_training(table, FitOptions(**usual | options), part_ms=part_ms)


def run_states(plan, on_step=lambda *_: None, trial=0):
    work, before = plan.trials[trial].work, None
    for part in range(work.parts):
        before = run_part(work, part, before, plan.blobs.__getitem__, on_step=on_step).state
        yield (state := read_state(before))
        if state.is_last:
            return


def last_state(plan, **more):
    return [*run_states(plan, **more)][-1]


def rows_of(plan):
    return read_matrix([plan.blobs[cid] for cid in plan.trials[0].work.inputs])


def settings_of(plan):
    kind = LoraSettings if plan.options.base else MlpSettings
    return schema.decode(kind, plan.trials[0].recipe.settings)


def forge(plan, settings=None, matrix=None, **fields):
    """The plan as a stranger could change it, with all hashes right."""
    trial, pieces = plan.trials[0], write_matrix(*(matrix or rows_of(plan)))
    inputs = tuple(map(cid_of, pieces))
    fields["settings"] = schema.encode(settings or settings_of(plan))
    recipe = replace(trial.recipe, data=hash_data(trial.recipe.features, inputs), **fields)
    blob = schema.encode(recipe)
    work = replace(trial.work, recipe=cid_of(blob), inputs=inputs, parts=recipe.parts)
    blobs = {cid_of(own): own for own in (blob, *pieces)}
    return replace(plan, trials=(replace(trial, recipe=recipe, work=work),), blobs=blobs)
