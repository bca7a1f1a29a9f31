"""Data on a real network: only a drawn worker can read it, and its owner need not be there.

At the end, validators check the data card.
"""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Final

import pytest
import trio

from compute.contributor.api import SiteData
from p2p_aios.codec.cid import parse_cid
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.keystore import load_keystore, save_keystore
from p2p_aios.errors import Invalid
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.sdk import Client
from p2p_aios.sdk.datasets import DatasetClient
from p2p_aios.sdk.storage import StorageClient
from p2p_aios.sdk.storage.node_store import NodeStore, open_readable
from p2p_aios.tables.dataset import MANIFEST
from p2p_aios.types.cardchecks import CardFinding
from p2p_aios.types.money import Transfer
from p2p_aios.units import AIOS, Address, Amount, Cid
from testnet.demo.owner import LABEL, DataOwner
from testnet.demo.submission import submit_digits
from testnet.ensemble import guests
from testnet.ensemble.control import take_down
from testnet.ensemble.guests import Guest, joined
from testnet.folder.creation import Wish
from testnet.folder.digits import digits_task
from testnet.folder.layout import Layout, Plan, WorkerPlan
from tests.disk import files_with
from tests.live.changed_testnet import LAGGING
from tests.live.standing_testnet import Standing, add_digits, standing_testnet
from tests.live.stored_digits import register_digits, store_digits

pytestmark = pytest.mark.slow
DELEGATE, STRANGER, WORKER = (KeyPair.from_secret(bytes([number]) * 32) for number in (7, 8, 9))
FUNDS: Final = Amount(50 * AIOS)
MARK: Final = b'"name": "p63"'
"""In the manifest of the dataset: the name of a column."""
WAIT_S_MAX: Final = 600.0


@pytest.fixture
def testnet(tmp_path: Path) -> Iterator[Standing]:
    wish = Wish(workers=0, has_ray=False)
    with standing_testnet(tmp_path / "net", wish, LAGGING, add_digits) as standing:
        yield standing


@pytest.fixture
def stored(testnet: Standing, tmp_path: Path) -> tuple[Path, str]:
    owner = DataOwner(tmp_path / "owner", testnet.layout.wallet("alice"))
    return store_digits(testnet.aios(tmp_path / "home"), owner)


async def test_a_drawn_worker_reads_what_nobody_else_can(
    testnet: Standing, stored: tuple[Path, str], tmp_path: Path
) -> None:
    layout, plan, (folder, text) = testnet.layout, testnet.plan, stored
    aios = testnet.aios(tmp_path / "home")
    async with testnet.client(1) as client:
        cid = parse_cid(text)
        await fund(layout, client)
        await testnet.catch_up()
        guest = await trio.to_thread.run_sync(make_guest, layout, plan, text)
        async with joined(client, [guest]):
            task = replace(digits_task(layout, plan, 1), commit_blocks=1000)
            id = await submit_digits(layout, client, task)
            await testnet.catch_up()
            await check_locked(client, cid, STRANGER, WORKER)
            grant = ("storage", "grant", text, DELEGATE.public_key.hex(), "--work", id.hex())
            await trio.to_thread.run_sync(aios, *grant)
            served: list[Address] = []
            with trio.fail_after(WAIT_S_MAX):
                async with trio.open_nursery() as nursery:
                    tell = lambda _, worker: served.append(worker)  # noqa: E731
                    nursery.start_soon(StorageClient(client, DELEGATE).delegate, [cid], tell)
                    while not (await client.task(id)).is_finished:
                        await trio.sleep(0.5)
                    nursery.cancel_scope.cancel()
            assert served == [WORKER.address]
            round = await client.round(id, 0)
            (seat,) = round.seats
            assert round.phase is RoundPhase.SETTLED, round.code
            assert seat.update is not None
        await check_locked(client, cid, STRANGER)
        dataset = bytes.fromhex(await trio.to_thread.run_sync(register_digits, aios, folder, text))
        await testnet.catch_up()
        alice = load_keystore(layout.wallet("alice"), None)
        found = await DatasetClient(client, alice).confirm(dataset, cid)
        assert [each.finding for each in found] == [CardFinding.RIGHT] * 3
    await take_down(layout)
    assert MARK in (folder / MANIFEST).read_bytes()
    assert find_readable(layout, plan) == []


async def fund(layout: Layout, client: Client) -> None:
    treasury = client.sender(load_keystore(layout.wallet("treasury"), None))
    paid = [Transfer(key.address, FUNDS) for key in (DELEGATE, WORKER)]
    await client.wait((await treasury.send_all(paid))[-1])


def make_guest(layout: Layout, plan: Plan, object: str) -> Guest:
    """A contributor that names a dataset, but cannot read it yet."""
    place = WorkerPlan("contributor-1", home="node-0", ray_ip="")
    save_keystore(layout.worker(place.name) / "key.pem", WORKER, None)
    data = SiteData.of(parse_cid(object), label=LABEL)
    return guests.make_guest(layout, plan, place, data=data, cluster=None)


async def check_locked(client: Client, cid: Cid, *readers: KeyPair) -> None:
    for reader in readers:
        with pytest.raises(Invalid, match="object_locked"):
            await open_readable(NodeStore(client), cid, reader)


def find_readable(layout: Layout, plan: Plan) -> list[Path]:
    """Files of the nodes that contain a part of the dataset as plain text."""
    folders = [layout.node(node.name) for node in plan.nodes]
    assert sum(1 for folder in folders for _ in folder.rglob("*")) > 100
    return [path for folder in folders for path in files_with(MARK, folder)]
