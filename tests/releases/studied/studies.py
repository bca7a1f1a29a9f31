"""Runs a study of each kind and some batches, and records what a user gets from their files."""

import json
import shutil
import tempfile
from pathlib import Path

from tests.compute.flower.apps import PYTHON, write_app
from tests.compute.pretrained.tiny import BERT, DINOV2, LLAMA, write_image_model, write_pretrained
from tests.compute.pretrained.tuning import chat, texts
from tests.releases.packing import pack
from tests.releases.studied.answers import record_answers
from tests.releases.studied.results import (
    ARCHIVE,
    DECODER,
    ENCODER,
    SAID,
    VISION,
    working_with_bases,
)
from tests.releases.trained.stored import ELSEWHERE, replace_path
from tests.releases.trained.tables import people, write_csv
from tests.releases.trained.user import aios, aios_apart
from tests.releases.trained.uses import PREDICTIONS, run_command
from tests.studies.pictures import write_farms

SMALLER = {"hidden_size": 16, "intermediate_size": 20}
"""A process remembers each base that it has opened, so these must not be those of other tests."""
SITES = " ".join(f"tables/people-{number}.csv" for number in (1, 2, 3))
FURTHER = "tables/people-0.csv"
LEARNING = f"train {SITES} --label approved --columns sex,age,income"
STUDIES = {
    "describe": f"describe {SITES} --by sex --columns age,income,town --where 'age >= 25'",
    "regress": f"regress {SITES} --formula 'approved ~ income + C(sex)' --family logistic",
    "survival": f"survival {SITES} --time age --event approved --by sex --adjust income",
    "trees": f"{LEARNING} --model trees --depth 2 --rounds 2 --group sex",
    "linear": f"train {SITES} --label credit --columns sex,age,income --model linear",
    "private": f"{LEARNING} --epsilon 4 --public {FURTHER} --rounds 5",
    "network": f"{LEARNING} --model mlp --hidden 4 --rounds 2",
    "head": f"train farms/blue farms/green farms/red --base {VISION}",
    "score": f"score {SITES} --model models/trees --group sex",
    "flower": f"flower app --contributors 3 --rounds 2 --python {PYTHON}",
}
MODELS = dict.fromkeys(("trees", "linear", "private", "network", "adapted"), FURTHER)
MODELS |= {"head": "farms/red"}
"""Each with the rows that it is given."""
BATCHES = {
    "predictions.csv": f"predict {FURTHER} --model models/trees --keep town",
    "images.csv": "predict farms/red --model models/head",
    "vectors.parquet": f"embed tables/texts.csv --text text --model {ENCODER}",
    "answers.jsonl": f"chat tables/prompts.jsonl --model {DECODER}",
}


def freeze_results(target: Path) -> None:
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary).resolve()
        with working_with_bases(folder):
            _write_inputs()
            _make_results()
            _record_results()
        pack(folder, target / ARCHIVE)


def _write_inputs() -> None:
    for name in ("tables", "models", "keys", "batches"):
        Path(name).mkdir()
    for seed in range(4):
        write_csv(Path(f"tables/people-{seed}.csv"), people(80, seed))
    write_csv(Path("tables/texts.csv"), texts(6, 0).to_pylist())
    bodies = ({"messages": chat(text), "max_tokens": 4} for text in ("abba", "xyz"))
    lines = (json.dumps({"custom_id": str(n), "body": body}) for n, body in enumerate(bodies))
    Path("tables/prompts.jsonl").write_text("\n".join(lines) + "\n")
    write_farms(Path("farms"), count=16)
    write_pretrained(Path(ENCODER), BERT | SMALLER)
    write_pretrained(Path(DECODER), LLAMA | SMALLER)
    write_image_model(Path(VISION), DINOV2 | {"hidden_size": 8})
    write_app(Path("app"))


def _make_results() -> None:
    for name, line in STUDIES.items():
        aios_apart(f"study {line} -o models/{name} --save-key keys/{name}")
    aios("model adapt models/trees tables/people-1.csv -o models/adapted")
    for name, line in BATCHES.items():
        aios(f"job run {line} --local -o batches/{name}")
    for name in ("app", "home/embeddings"):
        shutil.rmtree(name, ignore_errors=True)


def _record_results() -> None:
    for file in Path("models").glob("*/base.txt"):
        replace_path(file, Path.cwd(), ELSEWHERE)
    lines = {
        name: [
            f"verify study models/{name}",
            f"verify study models/{name} --key-file keys/{name}",
        ]
        for name in STUDIES
    }
    for name, rows in MODELS.items():
        lines.setdefault(name, []).extend(
            (
                f"verify model models/{name}",
                f"model show models/{name}",
                f"model score models/{name} {rows}",
                f"model predict models/{name} {rows} -o {PREDICTIONS}",
            )
        )
    lines["batches"] = [f"verify job batches/{name} --all" for name in BATCHES]
    said = {name: {line: run_command(line) for line in own} for name, own in lines.items()}
    failed = [(line, it) for own in said.values() for line, it in own.items() if it["status"]]
    assert not failed, failed
    SAID.write_text(json.dumps({"commands": said, "answers": record_answers()}))
    for record in Path("batches").glob("*.job.json"):
        replace_path(record, Path.cwd(), ELSEWHERE)
