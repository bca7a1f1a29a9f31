"""Freezes what this version of AIOS trains: `python -m tests.releases.trained FOLDER`.

It writes `trained.tar.xz` into FOLDER. `stored` says what is in it. Run it with the source of the
release, and with the extra `transformers`. It starts a testnet for most models, in turn.
"""

import json
import shutil
import sys
import tempfile
from pathlib import Path

from tests.releases.packing import pack
from tests.releases.trained.budgets import record_budgets, write_own_data
from tests.releases.trained.features import record_features
from tests.releases.trained.hub import record_hub
from tests.releases.trained.network import train_on_a_network
from tests.releases.trained.stored import ACCOUNTS, ARCHIVE, ELSEWHERE, replace_path
from tests.releases.trained.tables import write_tables
from tests.releases.trained.training import TRAININGS, train, write_bases
from tests.releases.trained.user import working_in
from tests.releases.trained.uses import record_uses


def freeze(target: Path) -> None:
    target.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as temporary:
        scratch = Path(temporary).resolve()
        (folder := scratch / "user").mkdir()
        with working_in(folder):
            _train_all(scratch)
            _record_all()
        pack(folder, target / ARCHIVE)


def _train_all(scratch: Path) -> None:
    Path("models").mkdir()
    write_tables(Path("tables"))
    write_own_data(scratch)
    write_bases(scratch)
    for name in TRAININGS:
        train(name, scratch)
    train_on_a_network(scratch)


def _record_all() -> None:
    for file in Path("models").glob("*/*.*"):
        replace_path(file, Path.cwd(), ELSEWHERE)
    said = {
        "models": {path.name: record_uses(path.name) for path in sorted(Path("models").iterdir())},
        "features": record_features(),
        "hub": record_hub(),
        "budgets": record_budgets(),
    }
    Path("said").mkdir()
    for topic, answers in said.items():
        Path("said", f"{topic}.json").write_text(json.dumps(answers))
    replace_path(ACCOUNTS, Path.cwd(), ELSEWHERE)
    shutil.rmtree("__pycache__", ignore_errors=True)


if __name__ == "__main__":
    freeze(Path(sys.argv[1]))
