"""`sdk.storage` and `sdk.datasets`, on a chain in one process."""

import re
import sqlite3
import subprocess
import sys
from contextlib import asynccontextmanager, closing
from io import BytesIO
from pathlib import Path

import pytest
import trio

from p2p_aios.errors import Invalid
from p2p_aios.ledger.datasets.checks import CHECKS, CheckPhase
from p2p_aios.ledger.state import State
from p2p_aios.pump.journal import JOURNAL
from p2p_aios.sdk import Client, format_cid, parse_cid
from p2p_aios.sdk.datasets import DatasetClient, DatasetDetails, PumpOrder
from p2p_aios.sdk.storage import ObjectHealth, StorageClient, deals
from tests.cli.test_storage_deals import BLOCK_S, offer_storage, play_providers
from tests.live.manual import text_of
from tests.node.work.test_cards import validate
from tests.rpc.serving import serving
from tests.rpc.world import ALICE, BOB, WORKER
from tests.sdk.test_learning import beside, run_example

PAGE = text_of("developers/sdk.md", "Storage and datasets from Python")
WAIT_S_MAX = 300


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(deals, "POLL_S", BLOCK_S)
    monkeypatch.setattr("p2p_aios.sdk.datasets.client.POLL_S", BLOCK_S)
    Path("report.txt").write_text("all is well")
    rows = "".join(f"{number},patient {number},{'ab'[number % 2]}\n" for number in range(30))
    Path("patients.csv").write_text(f"id,name,diagnosis\n{rows}")
    with closing(sqlite3.connect("shop.db")) as database, database:
        database.execute("CREATE TABLE sales (id INTEGER PRIMARY KEY, buyer TEXT)")
        database.executemany("INSERT INTO sales VALUES (?, 'secret')", [(n,) for n in range(30)])


def texts(*names):
    return [Path(name).read_text() for name in names]


@asynccontextmanager
async def open_market(names):
    """These providers answer no challenge. So blocks are made only when something needs them."""

    def is_checking():
        with served.backend.chain.state() as reader:
            check = State(reader).get(CHECKS, names.get("id", bytes(32)))
        return check is not None and check.phase not in (CheckPhase.SEALING, CheckPhase.OVER)

    async with serving() as served, Client(served.url) as client:
        await offer_storage(served.backend)
        async with beside(play_providers, served.backend, client, is_checking):
            with trio.fail_after(WAIT_S_MAX):
                yield served, client


@pytest.mark.slow
async def test_the_examples_of_the_page_run(capsys):
    *first, check, network = re.findall(r"^```python\n(.*?)^```$", PAGE, re.M | re.S)
    names = {"alice": ALICE, "bob": BOB}
    async with open_market(names) as (served, names["client"]):
        for example in first:
            await run_example(example, names)
        async with beside(validate, served.backend, served.url, names["id"]):
            await run_example(check, names)
        await run_example(network, names)
    assert texts("copy.txt", "for-bob.txt", "again.txt") == ["all is well"] * 3
    assert capsys.readouterr().out.splitlines() == [
        "report.txt 11",
        "b'world'",
        "4 providers keep it for 1 day",
        "Fetching: 0%",
        "Fetching: 100%",
        "patients has 30 rows",
        "a validator found: RIGHT",
        "['id', 'diagnosis']",
    ]
    assert [*Path("remote").rglob("*.parquet")] == []
    with closing(sqlite3.connect("copy.db")) as database:
        assert database.execute("SELECT count(*) FROM patients").fetchone() == (30,)


async def test_a_deal_from_its_order_to_its_end():
    async with open_market({}) as (_, client):
        warnings = []
        storage = StorageClient(client, ALICE, on_warning=warnings.append)
        cid = (await storage.put(Path("report.txt"), days=1)).cid
        deal = await storage.deal(cid)
        assert deal.cost_per_day > deal.view.rate > 0
        assert await storage.extend(cid, 1) > deal.view.end
        assert await StorageClient(client).health(cid) == ObjectHealth("complete", 4, 4, 2)
        assert await storage.grant(cid, [BOB.public_key]) == [BOB.address]

        for nobody in ([], [WORKER.address]):
            cid = await storage.revoke(cid, nobody)
            await StorageClient(client, BOB).get_into(cid, BytesIO())
        assert ["has no grant" in warning for warning in warnings] == [True]
        cid = await storage.revoke(cid)
        with pytest.raises(Invalid, match="object_locked"):
            await StorageClient(client, BOB).get_into(cid, BytesIO())

        await storage.remove(cid)
        assert await storage.deals() == await storage.objects() == []
        with pytest.raises(Invalid, match="unknown_object"):
            await storage.remove(cid)


async def test_without_a_key_only_public_files_are_read():
    async with serving() as served, Client(served.url) as client:
        anybody, part = StorageClient(client), BytesIO()
        public = await anybody.publish(Path("report.txt"))
        await anybody.get_into(public, part, start=7)
        assert part.getvalue() == b"well"
        with pytest.raises(ValueError, match="negative"):
            await anybody.get_into(public, part, start=-4)
        private = await StorageClient(client, ALICE).put(Path("report.txt"))
        with pytest.raises(Invalid, match="unknown_key"):
            await anybody.get(private.cid, Path("copy.txt"))


async def test_records_are_listed_in_pages_and_by_lineage():
    async with serving() as served, Client(served.url) as client, beside(served.backend.run):
        datasets, folder = DatasetClient(client, ALICE), Path("shop")
        await datasets.pump_in("shop.db", folder)
        first = await datasets.register(folder)
        second = await datasets.register(folder, DatasetDetails(name="new", previous=first))
        reader = DatasetClient(client)
        assert [record.id for record in await reader.records()] == [second, first]
        assert [record.id for record in await reader.records(after=second)] == [first]
        assert [dataset.name for dataset in await reader.lineage(second)] == ["new", "shop"]


async def test_a_cancelled_pump_goes_on_with_the_same_order_only():
    order, folder = PumpOrder("shop.db", part_rows=5, hashed=("buyer",)), Path("shop")
    async with serving() as served, Client(served.url) as client:
        with trio.CancelScope() as scope:
            hasty = DatasetClient(client, on_progress=lambda *_: scope.cancel())
            await hasty.pump_in(order, folder, hash_key="k" * 32)
        assert scope.cancelled_caught
        assert (folder / JOURNAL).exists()
        datasets = DatasetClient(client)
        with pytest.raises(Invalid, match="dataset_exists"):
            await datasets.pump_in("shop.db", folder)
        assert (await datasets.pump_in(order, folder, hash_key="k" * 32)).rows == 30
        await datasets.pump_out(folder, "sales.csv")
    (text,) = texts("sales.csv")
    assert len(text.splitlines()) == 31
    assert "secret" not in text


def test_only_those_who_ask_load_storage_and_datasets():
    """And these load no part of the command line."""
    program = (
        "import sys, p2p_aios.sdk\n"
        "print({'p2p_aios.storage', 'p2p_aios.pump'} & set(sys.modules))\n"
        "import p2p_aios.sdk.datasets\n"
        "print({'typer', 'p2p_aios.cli', 'pyarrow'} & set(sys.modules))"
    )
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, check=True)
    assert done.stdout.split() == [b"set()", b"set()"]


async def test_paths_may_be_text():
    async with open_market({}) as (_, client):
        storage, datasets = StorageClient(client, ALICE), DatasetClient(client, ALICE)
        shown = format_cid((await storage.put("report.txt")).cid)
        assert await storage.get(parse_cid(shown), "copy.txt") == Path("copy.txt")
        await storage.export(parse_cid(shown), "report.car")
        await storage.get(await storage.publish("report.txt"), "public.txt")
        await datasets.pump_in(Path("patients.csv"), "patients")
        await datasets.pump_out("patients", Path("again.csv"))
        assert len(await datasets.cards("patients")) == 1
        assert await datasets.verify(await datasets.register("patients"), "patients")
    assert texts("copy.txt", "public.txt") == ["all is well"] * 2
    assert b"all is well" in Path("report.car").read_bytes()
    assert "patient 29" in Path("again.csv").read_text()
