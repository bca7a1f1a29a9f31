"""What users store from 0.15.0 on, in addition to all that the earlier releases have frozen.

`rounds.tar.xz` has a network like that of `averaged.sites`, whose studies train in rounds:

    done/         the folder of each of `STUDIES`, and the last round of one that was cancelled
    said.json     their ids and results, those of the open twins, and the sites' logs

In each open twin, a round has ended. Two sites have answered the open step, and `west` has not.

`resumed.tar.xz` has a network like that of `brought.orders`:

    done/         each of `BATCHES`, and the bought model `typed`, with features of version 4
    open/         the journals of the same batches: one part is paid, and the second is assigned

`reasoned.tar.xz` has the files of a user without a network:

    bases/        tiny models that think, call tools, or need version 4 or 5 of the exact pass
    own/          ONNX models that need version 2 of the format
    models/       models of typed columns, with features of version 4
    tables/       their rows, and the same values in other units
    said.json     what the release was asked, with its answers and receipts
"""

import json
import os
import subprocess
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from unittest.mock import patch

from tests.compute.flower.apps import PYTHON
from tests.releases.packing import extract
from tests.releases.studied.network import SAID, SITES, aios, running
from tests.releases.trained.stored import DATA
from tests.releases.trained.user import working_in

RELEASE = "804c6e3"
ROUNDS, RESUMED, REASONED = "rounds.tar.xz", "resumed.tar.xz", "reasoned.tar.xz"

NETWORK = "train --label approved --columns sex,age,income --model mlp --hidden 4 --patience 0"
STUDIES = {
    "mlp": f"{NETWORK} --rounds 4 --quorum 2 --wait 1h",
    "flower": f"flower app --rounds 4 --python {PYTHON}",
}
CONSENT = (
    "--allow-study fedavg --allow-study flower --allow-averaging --allow-absences 1 "
    "--allow-two-sites"
)

TYPED = "inputs/typed.parquet"
TRAIN = f"job run train {TYPED} --label approved --model linear"
PUBLIC = {
    "thoughts.jsonl": "chat inputs/prompts.jsonl --model bases/thinker",
    "vectors.jsonl": "embed inputs/texts.csv --model own/encoder",
}
CONFIDENTIAL = {
    "secret.parquet": "predict inputs/new.parquet --model done/typed --keep stay --confidential",
}
BATCHES = PUBLIC | CONFIDENTIAL
"""By their outputs. Each sends six rows."""


def running_site(site: str) -> AbstractContextManager[subprocess.Popen]:
    """Afterwards it is killed, as by a crash."""
    app = f"--app app --app-hash {aios(site, 'worker app app')['hash']} --app-python {PYTHON}"
    place = f"--node-config partition-id={SITES.index(site)}"
    return running(site, f"worker join --data {site}/people.csv {CONSENT} {app} {place}")


def command(name: str, folder: str) -> str:
    return f"job run {BATCHES[name]} --part-rows 2 --window 1200 --yes -o {folder}/{name}"


@contextmanager
def working_with_bases(folder: Path) -> Iterator[None]:
    bases = os.pathsep.join(map(str, folder.glob("bases/*")))
    with working_in(folder), patch.dict(os.environ, AIOS_BASES=bases):
        yield


@contextmanager
def unpacked(folder: Path) -> Iterator[dict]:
    """What the release has said in `REASONED`. Meanwhile, its files are in the working folder."""
    extract(DATA / RELEASE / REASONED, folder)
    with working_with_bases(folder):
        yield json.loads(SAID.read_text())
