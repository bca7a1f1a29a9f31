"""What is offered on macOS really runs when the facilities of Linux are taken away."""

import gzip
import json
import os
import signal
import subprocess
from functools import partial
from pathlib import Path

import pandas as pd
import pytest
import trio

from p2p_aios.crypto.keys import format_address
from p2p_aios.crypto.keystore import save_keystore
from p2p_aios.ledger.lookup import read_worker
from p2p_aios.system.children import PYTHON
from tests.compute.contributor.test_standalone import CAROL, ROWS, open_rig
from tests.releases.trained.stored import unpacked
from tests.rpc.world import ALICE

pytestmark = pytest.mark.slow
SHELL = """
import contextlib, io, json, sys
from p2p_aios.cli.main import main
said = {}
for line in sys.argv[1:]:
    with contextlib.redirect_stdout(io.StringIO()) as output:
        status = main(["--json", *line.format(said).split()])
    said = json.loads(output.getvalue().splitlines()[-1])
    print(json.dumps([status, said]))
"""
"""Runs commands in one process. Each can use the fields of the answer before it."""
CONTRIBUTOR = """
import sys
sys.modules.update(lmdb=None, ray=None, libp2p=None)
from p2p_aios.cli.main import main
sys.exit(main())
"""


@pytest.fixture
def mac(tmp_path):
    """Arguments for a new process."""
    save_keystore(tmp_path / "mac" / "keys" / "default.pem", CAROL, None)
    (tmp_path / "tmp").mkdir()
    variables = {name: value for name, value in os.environ.items() if not name.startswith("AIOS_")}
    variables["PYTHONPATH"] = str(Path(__file__).with_name("without_linux"))
    variables |= {"AIOS_HOME": str(tmp_path / "mac"), "TMPDIR": str(tmp_path / "tmp")}
    yield {"cwd": tmp_path, "env": variables}
    assert [*(tmp_path / "tmp").glob("aios-table-*")] == []


def aios(mac, *lines):
    done = subprocess.run([*PYTHON, "-c", SHELL, *lines], capture_output=True, text=True, **mac)
    assert done.returncode == 0, done.stdout + done.stderr
    return [*map(json.loads, done.stdout.splitlines())]


def test_a_model_is_verified_and_predicts_from_each_kind_of_file(mac, tmp_path):
    with unpacked("a583132", tmp_path, "models") as said:
        line = next(line for line in said["open"]["commands"] if line.startswith("model predict"))
    table = tmp_path / line.split()[3]
    (tmp_path / "new.csv.gz").write_bytes(gzip.compress(table.read_bytes()))
    pd.read_csv(table, dtype=str, na_filter=False).to_excel(tmp_path / "new.xlsx", index=False)
    files = enumerate((table, "new.csv.gz", "new.xlsx"))
    lines = [f"model predict models/open {file} -o {number}.csv" for number, file in files]
    answers = aios(mac, *lines, "verify model models/shared")
    assert [status for status, _ in answers] == [0] * 4, str(answers)
    plain, *others = (pd.read_csv(tmp_path / f"{n}.csv")["prediction"].tolist() for n in range(3))
    assert others == [plain, plain]


async def test_a_contributor_trains_from_a_file_without_the_libraries_of_a_node(mac, tmp_path):
    table = pd.DataFrame(ROWS.x).add_prefix("pixel").assign(digit=ROWS.y)
    table.to_csv(tmp_path / "mine.csv.gz", index=False)
    async with open_rig(tmp_path) as rig, trio.open_nursery() as nursery:
        line = f"worker join --rpc {rig.urls[0]} --data mine.csv.gz --label digit --allow-any-task"
        command = [*PYTHON, "-c", CONTRIBUTOR, *line.split(), "--protection=noise"]
        process = await nursery.start(partial(trio.run_process, command, **mac))
        await rig.until(lambda: rig.read(read_worker, CAROL.address), pause_s=0.3)
        assert rig.solo.blobs.has(await rig.until_seat(await rig.submit(), "update"))
        process.send_signal(signal.SIGINT)


async def test_a_client_pays_and_stores_and_the_rest_names_linux(mac, tmp_path):
    (tmp_path / "dataset").mkdir()
    working = (
        f"tx send {format_address(ALICE.address)} 1",
        "storage put mine.npz",
        "storage get {0[object]} -o back.npz",
        "doctor",
    )
    refused = (
        "node run",
        "testnet status",
        "worker head --address 127.0.0.2:16379 --token-file token",
        "worker join --data dataset --label digit --allow-any-task",
    )
    async with open_rig(tmp_path) as rig, trio.open_nursery() as nursery:
        nursery.start_soon(rig.solo.run)
        mac["env"]["AIOS_RPC"] = rig.urls[1]
        answers = await trio.to_thread.run_sync(aios, mac, *working, *refused)
        nursery.cancel_scope.cancel()
    assert [status for status, _ in answers] == [0] * 4 + [1] * 4, str(answers)
    assert (tmp_path / "back.npz").read_bytes() == (tmp_path / "mine.npz").read_bytes()
    for _, said in answers[len(working) :]:
        assert said["error"]["code"] == "system_unsupported"
        assert "needs Linux, and this is macOS" in said["error"]["message"]
