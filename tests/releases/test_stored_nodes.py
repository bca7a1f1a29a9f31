"""What operators have kept with a release: stores that lack blocks, backups and archives."""

from pathlib import Path

import pytest
import trio

from p2p_aios.errors import Unavailable
from p2p_aios.sdk import Client
from p2p_aios.store.tail import TAIL_FILE
from p2p_aios.types.learning_events import RoundSettled
from tests.live.aios_here import AiosHere
from tests.releases.freezing.answers import read_events
from tests.releases.freezing.commands import aios
from tests.releases.freezing.frozen import REPORT, releases_with, thaw
from tests.releases.freezing.operators import OBSERVERS, configure, read_tip
from tests.releases.freezing.stage import open_live
from tests.releases.packing import missing


@pytest.fixture(params=releases_with("tips"))
def frozen(request, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return thaw(tmp_path, request.param)


def offline(line):
    return AiosHere({"AIOS_HOME": "home"})(*line.split())


def tip_of(told):
    return {"height": told["height"], "block": told["block"]}


def test_the_stores_of_killed_nodes_are_whole(frozen):
    for name, tip in frozen.facts["tips"].items():
        checked = offline(f"db check --config {name}/node.toml")
        assert (checked["verdict"], read_tip(Path(name))) == ("sound", tip)
        assert (checked["blocks"] <= tip["height"]) == (name in OBSERVERS), "these lack blocks"


def test_a_genesis_with_the_newest_rules_replays_up_to_the_end_of_the_tail(frozen):
    tip = frozen.facts["tips"]["founder"]
    assert tip_of(offline("db replay --config founder/node.toml")) == tip
    Path("founder/data/chain", TAIL_FILE).unlink()
    assert read_tip(Path("founder"))["height"] < tip["height"]


@pytest.mark.slow
def test_the_archive_grows_and_gives_a_latecomer_its_history(frozen):
    parts = {file: file.read_bytes() for file in Path("archive").glob("blocks-*")}
    grown = offline("db archive --config node/node.toml --to archive")
    assert 0 < grown["new_blocks"] < grown["height"]
    assert all(file.read_bytes() == content for file, content in parts.items())
    assert grown["parts"] > len(parts) >= 2
    replayed = offline("db replay --config latecomer/node.toml --archive archive")
    assert replayed["height"] == grown["height"] > frozen.facts["tips"]["latecomer"]["height"]


@pytest.mark.slow
async def test_the_backup_becomes_a_validator_that_serves_all_and_is_followed(frozen):
    """Commands print at least the fields of the release. Both observers catch up."""
    facts, printed = frozen.facts, frozen.answers["printed"]
    await trio.to_thread.run_sync(offline, "node restore backup.zip restored")
    assert read_tip(Path("restored")) == tip_of(facts)
    resume = f"node resume --config restored/node.toml --height {facts['height']}"
    await trio.to_thread.run_sync(offline, resume)
    async with open_live(frozen.folder / "restored" / "node.toml") as stage:
        await stage.wait(2)
        *told, _ = await aios(*printed, f"storage get {facts['object']} -o copy", url=stage.url)
        assert (
            missing(printed, dict(zip(printed, told, strict=True)), are_values_compared=False) == []
        )
        assert await trio.Path("copy").read_bytes() == REPORT
        for name in OBSERVERS:
            await follow(stage, frozen.folder / name)


async def follow(stage, folder):
    configure(folder, "network", peers=[stage.address])
    tip = stage.chain.tip
    async with open_live(folder / "node.toml") as observer, Client(observer.url) as client:
        await observer.until(lambda: observer.chain.tip.height > tip.height)
        assert (await client.block(tip.height)).hash == tip.hash
        with pytest.raises(Unavailable, match="history_pruned"):
            await client.block(100)
        if folder.name == "pruned":  # the transaction of a task outlasts its block
            task = read_events(stage, RoundSettled)[0].task
            assert (await client.transaction(task)).height < 100


@pytest.mark.slow
async def test_a_founder_goes_on_and_its_saved_entry_gives_the_same_chain(frozen):
    await trio.to_thread.run_sync(offline, "node restore founder-keys.zip restored")
    for name in ("genesis.json", "entry.json", "validator.pem", "owner.pem", "rpc.key"):
        assert Path("restored", name).read_bytes() == Path("founder", name).read_bytes()
    joined = await trio.to_thread.run_sync(offline, "network join restored restored/entry.json")
    async with open_live(frozen.folder / "founder" / "node.toml") as stage:
        await stage.wait(2)
        assert joined["chain_id"] == stage.chain.chain_id.hex()
        assert stage.chain.tip.height > frozen.facts["tips"]["founder"]["height"]
