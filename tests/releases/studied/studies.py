"""Runs a study of each kind and some trainings, and records what a user gets from their files."""

import json
import shutil
import tempfile
from pathlib import Path

from tests.compute.flower.apps import PYTHON, write_app
from tests.compute.pretrained.tiny import BERT, DINOV2, LLAMA, write_image_model, write_pretrained
from tests.compute.pretrained.tuning import texts
from tests.releases.brought.models import write_models
from tests.releases.packing import pack
from tests.releases.studied.answers import record_answers, write_agents
from tests.releases.studied.results import (
    ARCHIVE,
    DECODER,
    ENCODER,
    SAID,
    VISION,
    working_with_bases,
)
from tests.releases.trained.stored import ELSEWHERE, replace_path
from tests.releases.trained.tables import people, write_csv, write_typed
from tests.releases.trained.training import TUNING, sites
from tests.releases.trained.user import aios, aios_apart
from tests.releases.trained.uses import PREDICTIONS, run_command
from tests.studies.pictures import write_farms

SMALLER = {"hidden_size": 16, "intermediate_size": 18}
"""A process remembers each base that it has opened, so these must not be those of other tests."""
SITES = " ".join(f"tables/people-{number}.csv" for number in (1, 2, 3))
FURTHER = "tables/people-0.csv"
LEARNING = f"train {SITES} --label approved --columns sex,age,income"
ODDS = f"regress {SITES} --family logistic"
SURVIVAL = f"survival {SITES} --time age --by sex"
STUDIES = {
    "describe": f"describe {SITES} --by sex --columns age,band,town --where 'age >= 25' --tests "
    "--derive 'band = cut(age, c(0, 50, Inf))' --derive \"label(age) = 'Age, years'\"",
    "regress": f"regress {SITES} --formula 'approved ~ ns(age, 2) + sex' --family poisson --robust",
    "mixed": f"regress {SITES} --formula 'credit ~ I(age / 10) + (1 | site)'",
    "meta": f"{ODDS} --formula 'approved ~ sex' --meta",
    "propensity": f"{ODDS} --formula 'approved ~ sex' --propensity 'sex ~ age'",
    "survival": f"{SURVIVAL} --event approved --start 'age / 4' --adjust 'income + strata(town)'",
    "competing": f"{SURVIVAL} --event grade --event-value a --competing c",
    "trees": f"{LEARNING} --model trees --depth 2 --rounds 2 --group sex",
    "linear": f"train {SITES} --label credit --columns sex,age --model linear --leave-site-out",
    "private": f"{LEARNING} --epsilon 4 --public {FURTHER} --rounds 5",
    "network": f"{LEARNING} --model mlp --hidden 4 --rounds 2",
    "head": f"train farms/blue farms/green farms/red --base {VISION}",
    "score": f"score {SITES} --model models/trees --group sex",
    "flower": f"flower app --contributors 3 --rounds 2 --python {PYTHON}",
}
WITH_STEPS = (
    "describe",
    "regress",
    "mixed",
    "meta",
    "propensity",
    "survival",
    "competing",
    "linear",
)
"""Masked sums cannot be compressed. `tests/vectors/studies` has the steps of the other kinds."""
TEXTS, TYPED = "tables/texts-0.csv", "tables/typed-0.parquet"
TRAININGS = {
    "adapted": "model adapt models/trees tables/people-1.csv",
    "fitted": f"job run train {FURTHER} --local --label approved --model linear --ignore note "
    "--ignore grade --ignore credit",
    "tuned": f"testnet train {sites('texts-{}.csv', 2)} --label intent --base {ENCODER} {TUNING} "
    "--name tuned --rounds 2 --patience 0 --with-rounds",
    "typed": f"job run train {TYPED} --local --label tariff --model linear",
    # The column `credit` gives the label away, so this folder has a warning.
    "warned": f"testnet train {sites('people-{}.csv', 2)} --label approved --kind note=ignore "
    "--model linear --name warned --rounds 2 --patience 0 --with-rounds",
}
MODELS = dict.fromkeys(("trees", "linear", "private", "network", "adapted", "fitted"), FURTHER)
MODELS |= {"head": "farms/red", "tuned": TEXTS, "typed": TYPED, "warned": FURTHER}
"""Each with the rows that it is given."""
BATCHES = {"images.csv": "predict farms/red --model models/head"}
"""`bought` has the other kinds."""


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
        write_csv(Path(f"tables/texts-{seed}.csv"), texts(42, seed).to_pylist())
    write_typed(Path(TYPED), 80, 0)
    write_farms(Path("farms"), count=16)
    write_pretrained(Path(ENCODER), BERT | SMALLER)
    write_pretrained(Path(DECODER), LLAMA | SMALLER)
    write_image_model(Path(VISION), DINOV2 | {"hidden_size": 8, "mlp_ratio": 3})
    write_agents()
    write_models(Path("own"))
    write_app(Path("app"))


def _make_results() -> None:
    for name, line in STUDIES.items():
        key = f"--save-key keys/{name}" if name in WITH_STEPS else ""
        aios_apart(f"study {line} -o models/{name} {key}")
    for name, line in TRAININGS.items():
        aios_apart(f"{line} -o models/{name}")
    for name, line in BATCHES.items():
        aios(f"job run {line} --local -o batches/{name}")
    for name in ("app", "home/embeddings"):
        shutil.rmtree(name, ignore_errors=True)


def _is_only_unsigned(ran: dict) -> bool:
    return ran["status"] == 3 and "unproven" in ran["said"]


def _record_results() -> None:
    for file in Path("models").glob("*/*.*"):
        replace_path(file, Path.cwd(), ELSEWHERE)
    lines = {name: [f"verify study models/{name}"] for name in STUDIES}
    for name in WITH_STEPS:
        lines[name].append(f"verify study models/{name} --key-file keys/{name}")
    for name in ("fitted", "typed"):
        lines[name] = [f"verify model models/{name} --retrain {MODELS[name]}"]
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
    ran = [(line, it) for own in said.values() for line, it in own.items()]
    failed = [(line, it) for line, it in ran if it["status"] and not _is_only_unsigned(it)]
    assert not failed, failed
    SAID.write_text(json.dumps({"commands": said, "answers": record_answers()}))
    for record in Path("batches").glob("*.job.json"):
        replace_path(record, Path.cwd(), ELSEWHERE)
