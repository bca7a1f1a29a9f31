"""`aios testnet upgrade` with real nodes, whose program has one more version of `learning`."""

import json
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
import trio

from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.errors import Invalid
from p2p_aios.ledger.activation.queries import list_chapters
from p2p_aios.ledger.chapters import FIRST_EDITIONS
from p2p_aios.ledger.governance.records import NAME as GOVERNANCE
from p2p_aios.ledger.learning.queries import GetTask, get_task
from p2p_aios.ledger.query import NoParameters
from p2p_aios.sdk import Client
from p2p_aios.system.children import python_command
from p2p_aios.types.activation import Edition
from p2p_aios.units import AIOS
from testnet.folder import creation
from testnet.folder.governance import quicken
from testnet.health.inspection import wait_height
from testnet.upgrade import upgrade_testnet
from tests.live.aios_here import AiosHere
from tests.live.test_gateway_ray import BASE, SHARD, TASK_SPEC
from tests.live.test_toy_chapter import AIOS_ITSELF, START_S_MAX, Network
from tests.toy.tallies import NEXT, TALLY_BOOK, ResetTally, get_tally

pytestmark = pytest.mark.slow
TASK = replace(TASK_SPEC, commit_blocks=40, reveal_blocks=40, attest_blocks=120, bond=AIOS)
NEWER = python_command("tests.toy.tallies")


@pytest.fixture
def network(tmp_path: Path) -> Iterator[Network]:
    made = Network(tmp_path, nodes=2)
    yield made
    for process in made.running.values():
        process.kill()
        process.wait(30)


async def upgrade(network: Network, *options: str) -> tuple[int, str]:
    root = network.layout.root
    run = AiosHere({"AIOS_HOME": str(root.parent / "home")}).run
    status, *told = await trio.to_thread.run_sync(
        run, "testnet", "upgrade", *options, "--dir", root
    )
    return status, "".join(told)


async def test_a_testnet_from_before_the_dao_gets_its_short_periods(tmp_path, monkeypatch) -> None:
    older = tuple(edition for edition in FIRST_EDITIONS if edition.chapter != GOVERNANCE)
    monkeypatch.setattr(creation, "FIRST_EDITIONS", older)
    network = Network(tmp_path, nodes=1)
    network.start(0, AIOS_ITSELF)
    try:
        await network.reach(1)
        assert await upgrade_testnet(network.layout, print, waits=False)
        async with Client(network.plan.nodes[0].url) as client:
            chapters = await client.read(list_chapters, NoParameters())
    finally:
        network.stop(0)
    editions = {dated.edition for dated in (*chapters.active, *chapters.coming)}
    assert quicken(Edition(GOVERNANCE, 1), network.genesis.params) in editions


async def test_a_testnet_adopts_what_all_its_nodes_have(network: Network) -> None:
    status, told = await upgrade(network)
    assert (status != 0, "aios testnet up" in told) == (True, True), told
    for node in range(2):
        network.start(node, NEWER if node else AIOS_ITSELF)
    await network.reach(1)
    assert await upgrade(network) == (0, "the chain already follows the newest rules\n")
    network.stop(0)
    network.start(0, NEWER)
    await network.reach(1)

    alice = load_keystore(network.layout.wallet("alice"), None)
    url = network.plan.nodes[1].url
    async with Client(url, rulebook=TALLY_BOOK, checked=network.genesis) as client:
        for blob in (BASE, SHARD):
            await client.put_blob(blob)
        old = await client.send_and_wait(alice, TASK)
        with pytest.raises(Invalid, match="unknown_action"):
            await client.send(alice, ResetTally())
        with pytest.raises(Invalid, match="chapter_inactive"):
            await client.request("learn.tally", get_tally.view)

        status, told = await upgrade(network, "--json")
        assert status == 0, told
        (step,) = json.loads(told)["upgrades"]
        assert (step["chapter"], step["after"]) == (NEXT.chapter, NEXT.version)

        first = step["epoch"] * network.genesis.params.epoch_blocks + 1
        await wait_height(client, first, START_S_MAX)
        new = await client.send_and_wait(alice, TASK)
        assert new.receipt.fee < old.receipt.fee
        await client.send_and_wait(alice, ResetTally())
        assert (await client.read(get_tally, NoParameters())).since == first
        views = [await client.read(get_task, GetTask(each.id)) for each in (old, new)]
        assert [view.version for view in views] == [step["before"], NEXT.version]
        assert (await client.read(get_task, GetTask(old.id), old.height)).remaining > 0
        assert views[0].remaining == 0
    assert await upgrade(network) == (0, "the chain already follows the newest rules\n")
