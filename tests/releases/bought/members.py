"""What the buyer and the workers of the stored network do, with a release or today's program."""

import json
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from unittest.mock import patch

import trio

from compute.sdk.trainings import FitOptions, TrainingTerms, open_training
from p2p_aios.sdk.profiles import open_profile
from p2p_aios.units import AIOS
from tests.releases.bought.orders import TRAININGS
from tests.releases.bought.service import call, read_rpc
from tests.releases.studied.network import RESEARCHER, WAIT_S_MAX, aios, running, succeeds, wait_for

WALLET = "wallet"
CAPACITY = 16
"""Enough for all open work: a part that waits for a place is refunded after two minutes."""
BONDS = {"east": 640, "west": 160}
"""In AIOS. A bond covers parts that pay up to 1/32 of it, so a price can choose the workers."""


def buyer(line: str):
    """Run a command of the buyer, and return the last value that it prints."""
    return aios(RESEARCHER, line)


def train(name: str, out: str, part_ms: int, attempt: int, on_progress=lambda _: None):
    """Buy one of `TRAININGS`, or go on with it. Returns its summary."""

    async def buy(training):
        client, key = open_profile()
        terms = TrainingTerms(window_blocks=1200, attempt=attempt)
        with trio.fail_after(WAIT_S_MAX):
            async with client:
                return await training.run(client, key, terms, on_progress)

    source, options = TRAININGS[name]
    with (
        patch.dict(os.environ, AIOS_HOME=os.path.abspath(RESEARCHER)),
        open_training(source, out, FitOptions(**options), part_ms=part_ms) as training,
    ):
        return trio.run(buy, training)


def accept_invitation(worker: str, bond: int, **bases) -> None:
    """Use the invitation with this name, and write a `site.json` that needs no Ray.

    The command ends where it would start Ray. bases: further settings of the models that it takes.
    """
    with patch("p2p_aios.cli.worker.joining._run"), patch.dict(os.environ):
        assert succeeds(worker, f"worker join --invite {worker}.invite --allow-batch tables")
    site = {
        "format": 1,
        "folder": "state",
        "nodes": [f"http://{read_rpc()['listen']}"],
        "batches": {"bases": {"names": list_bases(), **bases}},
        "kinds": ["batch"],  # Standing work would make it silent while it is down.
        "capacity": CAPACITY,
        "bond": str(bond * AIOS),
    }
    Path(worker, "site.json").write_text(json.dumps(site))


@contextmanager
def working(worker: str) -> Iterator[subprocess.Popen]:
    """Run a worker, from when the chain can give it work. Then kill it, so it keeps its parts."""
    address = read_account(worker)["address"]
    with running(worker, f"worker join --config {worker}/site.json") as process:
        wait_for(lambda: process.poll() is not None or is_ready(address))
        assert process.poll() is None, f"{worker} has not started"
        yield process


def is_ready(address: str) -> bool:
    """Whether a worker has registered, has stated its version of the exact pass, and is not off."""
    return any(
        (offer["address"], offer["condition"]) == (address, "ready") and offer["arithmetic"] > 1
        for offer in call("batch.offers")["workers"]
    )


def list_bases() -> list[str]:
    return sorted(map(str, Path.cwd().glob("bases/*")))


def read_account(member: str) -> dict:
    return aios(member, "account show")
