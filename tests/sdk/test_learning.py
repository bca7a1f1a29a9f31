"""`compute.sdk`, on a chain in one process. The tests of the commands cover most refusals."""

import ast
import re
import subprocess
import sys
from contextlib import asynccontextmanager
from dataclasses import replace
from inspect import isawaitable
from pathlib import Path

import pyarrow.csv
import pytest
import trio

from compute.export.manifest import read_manifest
from compute.features.encoding import read_features
from compute.sdk import learning, models, verify
from compute.sdk.models import describe_keeping
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.sdk import Client
from p2p_aios.sdk.storage import StorageClient, deals
from p2p_aios.types.learning import NamedContributor
from p2p_aios.types.money import Transfer
from p2p_aios.types.storage import PRICED_LEAVES, OfferStorage
from p2p_aios.units import AIOS
from tests.cli.test_storage_deals import BLOCK_S, PROVIDERS, play_providers
from tests.compute.export.training import (
    TEST,
    TRAIN,
    data_of,
    play_round,
    register_worker,
    train_on_chain,
)
from tests.live.manual import text_of
from tests.rpc.serving import serving
from tests.rpc.world import ALICE, BOB, GENESIS, WORKER, keeping_histories, make_blocks
from tests.sources import ROOT

PAGE = text_of("developers/sdk.md", "Learning from Python")


@pytest.fixture(autouse=True)
def tables(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    pyarrow.csv.write_csv(TRAIN, "sample.csv")
    pyarrow.csv.write_csv(TEST, "test.csv")


@asynccontextmanager
async def beside(work, *arguments):
    async with trio.open_nursery() as nursery:
        nursery.start_soon(work, *arguments)
        yield
        nursery.cancel_scope.cancel()


async def run_example(code, names):
    result = eval(compile(code, "example", "exec", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT), names)
    if isawaitable(result):
        await result


async def test_the_examples_of_the_page_run(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(deals, "POLL_S", BLOCK_S)
    examples = re.findall(r"^```python\n(.*?)^```$", PAGE, re.M | re.S)
    plan, write, submit, follow, cancel, use, keep, check = examples
    async with serving() as served, Client(served.url) as client:
        solo, names = served.backend, {"client": client, "alice": ALICE}
        await register_worker(solo)
        async with beside(solo.run, 60):
            for code in (plan, write, submit):
                await run_example(code, names)
        data = data_of(read_features(Path("features.json")), TRAIN)
        for number in range(2):
            await play_round(solo, names["task_id"], number, data)
        await make_blocks(solo, GENESIS.params.epoch_blocks)
        async with beside(solo.run, 60):
            for code in (follow, cancel, use, check):
                await run_example(code, names)

        await solo.act(*((ALICE, Transfer(address, 20 * AIOS)) for address in PROVIDERS))
        offer = OfferStorage(ALICE.address, PRICED_LEAVES, 1000, 10 * AIOS)
        await solo.act(*((key, offer) for key in PROVIDERS.values()))
        async with (
            keeping_histories(solo, tmp_path / "index"),
            beside(play_providers, solo, client),
        ):
            await run_example(keep, names)
            copy = await StorageClient(client, ALICE).get(names["cid"], Path("copy"))
            home = tmp_path / "home"
            assert await models.keep_model(client, ALICE, "model", 0.01, home=home) == names["cid"]
            told = await describe_keeping(client, read_manifest(copy), home)
            assert told["stored"].startswith("on the storage network until")
    said = capsys.readouterr().out
    for line in (
        r"name: plans .*",
        r"\['features.json', 'task.toml'\]",
        r"locks 2\d\.\d+ AIOS; 1 can take part",
        r"round 0\nround 1\n[\d.]+ AIOS: earned",
        r"2\d\.\d+ AIOS are back",
        r"\['=free'\]\n\['copy', 'plans'\]",
        r"(verified\n){4}verified",
    ):
        assert re.search(f"^{line}$", said, re.M), said
    assert b"2 of 2 rounds" in Path("curve.svg").read_bytes()


def test_the_page_names_all_that_is_public():
    public = {*learning.__all__, *models.__all__, *verify.__all__}
    assert [name for name in sorted(public) if name not in PAGE] == []


async def test_tables_in_memory_give_the_task_of_their_files(capsys):
    wishes = learning.TaskWishes(protection="default")
    with pytest.raises(Invalid, match="--protection is not chosen"):
        learning.draft_task(TRAIN, "plan", test=TEST)
    with pytest.raises(Invalid, match="may become public with --test"):
        learning.write_task("task.toml", TRAIN, "plan", wishes)
    draft = learning.draft_task("sample.csv", "plan", wishes, test="test.csv")
    assert learning.draft_task(TRAIN, "plan", wishes, test=TEST) == draft
    warnings = []
    written = learning.write_task(
        "task.toml", TRAIN, "plan", wishes, test=TEST, on_warning=warnings.append
    )
    assert [path.name for path in written.paths] == [
        "features.json",
        "test-rows.parquet",
        "task.toml",
    ]
    assert "become public" in warnings[0]
    assert (await learning.load_task(None, "task.toml")).task == draft.task, "it needs no node"
    assert capsys.readouterr() == ("", "")


async def test_names_parents_and_obstacles(caplog):
    Path("task.toml").write_text(
        'start_from = "plans"\ntest_file = "test.csv"\nrounds = 1\nbudget = "1"\n'
        "plan = { epochs = 1, batch = 8, learning_rate = 0.01 }"
    )
    async with serving() as served, Client(served.url) as client:
        with pytest.raises(Invalid, match="unknown_model"):
            await learning.load_task(client, "task.toml")
        await register_worker(served.backend)
        id = await train_on_chain(served.backend)
        draft = await learning.load_task(client, "task.toml", ALICE.address)
        record = await models.find_model(client, f"{format_address(ALICE.address)}/plans@1")
        assert (draft.task.parent, draft.task.base, record.task) == (1, record.best, id)
        assert "not your model" not in caplog.text
        assert await models.find_model(client, "plans", BOB.address) == record
        assert "not your model" in caplog.text

        named = replace(draft.task, contributors=(NamedContributor(BOB.address, 0),))
        preview = await learning.preview_task(client, ALICE.address, replace(draft, task=named))
        assert preview.willing == ()
        assert preview.obstacles == {WORKER.address: "not_named", BOB.address: "unknown_worker"}

        blobs = set(served.backend.blobs)
        with pytest.raises(Invalid, match=r"protection_malformed.*states no protection"):
            await learning.submit_task(client, ALICE, draft)
        assert set(served.backend.blobs) == blobs, "no test row has left"


def test_following_a_task_loads_no_numpy():
    program = "import sys, compute.sdk.learning; print({'numpy', 'typer'} & set(sys.modules))"
    assert subprocess.check_output([sys.executable, "-c", program], cwd=ROOT) == b"set()\n"
