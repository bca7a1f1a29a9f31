"""The confidential jobs and the brought models of a network, which has the folders of `bought`.

    own/           ONNX models, and an encoder that no operator knows
    bases/         a GGUF file that all accept
    done/          each of `BATCHES` with its record, journal and key file, and the model `typed`
    open/          the journals of the same batches and of the same training, interrupted
    answer.json    a receipt of the agent `forest`, which has brought its model and has a bond

Each open batch has three parts: the first is in its journal, the second is ordered, and the third
is not. That second part is assigned, except in `DELIVERED`, where it waits for the buyer's check.
Of the training, one part has passed, and both workers have been assigned the next. The job service
has finished a confidential batch, and has just accepted another.
"""

import os
from pathlib import Path
from unittest.mock import patch

import trio

from compute.sdk.trainings import Confidentiality, FitOptions, TrainingTerms, open_training
from p2p_aios.sdk.profiles import open_profile
from testnet.folder.ports import choose_ports
from tests.releases.studied.network import RESEARCHER, WAIT_S_MAX, running, succeeds, wait_for
from tests.releases.trained.stored import DATA

ARCHIVE = "brought.tar.xz"
RELEASES = sorted(archive.parent.name for archive in DATA.glob(f"*/{ARCHIVE}"))
BROUGHT_MIB = 8
TYPED, CLAIMS, TEXTS = "inputs/typed.parquet", "inputs/claims.csv", "inputs/texts.csv"
PUBLIC = {
    "shards.parquet": "predict inputs/shards --model done/typed --keep tariff --keep year",
    "forest.csv": f"predict {CLAIMS} --model own/forest.onnx --keep town",
    "svm.jsonl": f"predict {CLAIMS} --model own/svm.onnx",
    "padded.csv": f"predict {TEXTS} --model own/padded",
    "colours.csv": "predict inputs/photos --model own/colours",
    "folder.jsonl": f"embed {TEXTS} --model own/encoder",
    "gguf.jsonl": "chat inputs/prompts.jsonl --model bases/tiny.gguf",
}
CONFIDENTIAL = {
    "secret.csv": "predict inputs/new.parquet --model done/typed --keep stay --confidential",
    "secret-forest.csv": f"predict {CLAIMS} --model own/forest.onnx --confidential --twice",
    "secret-folder.parquet": f"embed {TEXTS} --model own/encoder --confidential --check 1/2",
}
BATCHES = PUBLIC | CONFIDENTIAL
"""By their outputs. Each sends six rows."""
DELIVERED = "secret.csv"
IN_THREE_PARTS = "--part-rows 2 --window 1200 --yes"
OPTIONS = FitOptions(label="approved", hidden=(8,), epochs=6)
QUESTION = "-s age=39 -s income=61.5 -s town=Oslo -s ward=null"


def command(name: str, folder: str) -> str:
    return f"job run {BATCHES[name]} {IN_THREE_PARTS} -o {folder}/{name}"


def train(out: str, part_ms: int, attempt: int, on_progress=lambda _: None):
    """Buy the confidential training, or go on with it. Returns its summary."""

    async def buy(training):
        client, key = open_profile()
        terms = TrainingTerms(window_blocks=1200, attempt=attempt, confidential=Confidentiality())
        with trio.fail_after(WAIT_S_MAX):
            async with client:
                return await training.run(client, key, terms, on_progress)

    with (
        patch.dict(os.environ, AIOS_HOME=str(Path(RESEARCHER).absolute())),
        open_training(TYPED, out, OPTIONS, part_ms=part_ms) as training,
    ):
        return trio.run(buy, training)


def ask_agent(receipt: str) -> None:
    """Serve the agent as its owner does, and save an answer."""
    listen = f"127.0.0.1:{choose_ports(1)[0]}"
    with running(RESEARCHER, f"agent serve forest --listen {listen}") as hub:
        line = f"agent ask forest {QUESTION} --hub http://{listen} --receipt {receipt}"
        wait_for(lambda: hub.poll() is not None or succeeds(RESEARCHER, line))
        assert hub.poll() is None, "the hub has not started"
