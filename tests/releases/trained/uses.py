"""What a user does with a model folder, and what comes of it."""

import csv
import json
import shlex
from pathlib import Path

from compute.export.recommending import Recommender
from compute.sdk.models import load_model, score_table
from tests.live.aios_here import AiosHere
from tests.releases.trained import cells
from tests.releases.trained.tables import people, write_csv
from tests.releases.trained.training import MODULE

TABLES = {
    "shop": "purchases-3.csv",
    "module": "points-3.npz",
    "numbered": "points-3.npz",
    "topics": "texts-0.csv",
    "intents": "texts-0.csv",
    "assistant": "chats-3.jsonl",
}
"""The other models take people."""
FAIRNESS = ("model fairness {folder}", "model fairness {folder} {table} --group sex")
FURTHER = {
    "open": (*FAIRNESS, "model fairness {folder} {table} --group town --group age:40 --last"),
    "masked": FAIRNESS,
    "shared": FAIRNESS,
    "grouped": ("model fairness {folder} {table} --group sex --positive a",),
    "bare": ("verify model {folder} --checkpoint checkpoint.json",),
    "shop": ("model recommend {folder} 'tea 0' 'TEA 1' --top 3", "model recommend {folder} rum"),
    "assistant": (
        "model chat {folder} -m abba --max-tokens 6",
        "model chat {folder} -m xyz --system Hi --max-tokens 6 --temperature 0.8 --seed 7",
    ),
}
PREDICTIONS = Path("predictions.csv")


def record_uses(name: str) -> dict:
    folder, table = f"models/{name}", f"tables/{TABLES.get(name, 'people-9.csv')}"
    lines = [f"model show {folder}"]
    lines += [line.format(folder=folder, table=table) for line in FURTHER.get(name, ())]
    if name != "module":  # Its numbers depend on the processor.
        for last in ("", " --last"):
            lines.append(f"model score {folder} {table}{last}")
            lines.append(f"model predict {folder} {table} -o {PREDICTIONS}{last}")
    if name == "open":
        lines += [f"model predict {folder} {odd} -o {PREDICTIONS}" for odd in _write_odd_tables()]
    return {
        "table": table,
        "verdict": run_command(f"verify model {folder}"),
        "commands": {line: run_command(line) for line in lines},
        "sdk": use_sdk(name, table),
    }


def run_command(line: str) -> dict:
    """Its status, its JSON or the code of its error, and the predictions that it has written."""
    status, out, errors = AiosHere({}).run("--json", *shlex.split(line))
    said = json.loads((out or errors).splitlines()[-1])
    result = {"status": status, "said": said["error"]["code"] if "error" in said else said}
    if PREDICTIONS.exists():
        result["written"] = list(csv.DictReader(PREDICTIONS.read_text().splitlines()))
        PREDICTIONS.unlink()
    return result


def with_todays_status(then: dict) -> dict:
    """Up to 0.15.0, `aios verify model` ended with 0 also for a folder that nothing proves."""
    said = then["said"]
    if not isinstance(said, dict) or said.get("trusts") not in ("folder", "nobody"):
        return then
    if (training := said.get("training")) and training["repeated"] == training["parts"]:
        return then
    return then | {"status": 3, "said": said | {"verified": False}}


def use_sdk(name: str, table: str) -> dict:
    model = load_model(f"models/{name}", allow_modules=[MODULE])
    result = {"classes": model.classes.tolist(), **score_table(model, table).figures}
    if name == "shop":
        result["items"] = [list(item) for item in Recommender(model).recommend(["wool 2"], top=4)]
    elif name != "assistant":
        result["predictions"] = model.predict(table).tolist()
        result["probabilities"] = model.predict_proba(table).tolist()
    return result


def _write_odd_tables() -> list[Path]:
    """One for each notation of a whole column."""
    (row,), files = people(1, 0), []
    for name, entries in {
        "income": (("-9", "9999", "NA"), *cells.NUMBERS, *cells.MARKED_NUMBERS),
        "joined": (*cells.DATES, *cells.ORDERED_DATES),
    }.items():
        for column in (entry for entry in entries if isinstance(entry, tuple)):
            file = Path("tables", f"odd-{name}-{len(files)}.csv")
            files.append(write_csv(file, [row | {name: cell} for cell in column]))
    return files
