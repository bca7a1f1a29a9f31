"""What operators of nodes make: archives, stores that lack blocks, and a network of their own."""

import shutil
from contextlib import closing, suppress
from pathlib import Path

import tomlkit
import trio

from p2p_aios.errors import Corrupt, Unavailable
from p2p_aios.store.reading import open_reading
from tests.releases.freezing.commands import ON_LOOPBACK, aios, running
from tests.releases.freezing.stage import LiveStage

OBSERVERS = ("pruned", "latecomer")
WAIT_S_MAX = 300


async def make_archives(stage: LiveStage) -> dict:
    """Also runs the observers. The folder gets a second part, up to the latecomer's first block."""
    archive = "db archive --config node/node.toml"
    published, _ = await aios(f"{archive} --days 0.05", f"{archive} --to archive", url=stage.url)
    await _run_observers(stage)
    await stage.wait(stage.chain.params.epoch_blocks)
    await aios(f"{archive} --to archive")
    return {"archive": published["archive"]}


async def _run_observers(stage: LiveStage) -> None:
    options = ("--keep-history-days 0.00001", "--checkpoint-file checkpoint.json")
    for name, option in zip(OBSERVERS, options, strict=True):
        await aios(f"node init {name} --genesis node/genesis.json {ON_LOOPBACK} {option}")
        configure(Path(name), "store", keep_blocks=64)
        configure(Path(name), "network", peers=[stage.address])
        await _run_node(name, stage.chain.tip.height + 40)
        configure(Path(name), "network", peers=[])


async def found_network() -> None:
    """Its genesis has the newest rules with their default parameters."""
    keys = "--tls-self-signed --passphrase-file inputs/passphrase"
    terms = "--name closed --closed --preset fast --announce 127.0.0.1:9645"
    await aios(
        f"network found founder {terms} {keys} {ON_LOOPBACK}",
        "network join founder founder/entry.json",
    )
    shutil.copy("inputs/passphrase", "founder")  # outside, it would be named by its whole path
    configure(Path("founder"), "node", passphrase_file="passphrase")
    await _run_node("founder", 50)
    await aios("node backup --config founder/node.toml --keys-only --out founder-keys.zip")


def configure(node: Path, section: str, **settings) -> None:
    config = tomlkit.parse((node / "node.toml").read_text())
    config.setdefault(section, {}).update(settings)
    (node / "node.toml").write_text(tomlkit.dumps(config))


def read_tip(node: Path) -> dict:
    with closing(open_reading(node / "data" / "chain")) as store, store.snapshot() as snapshot:
        tip = snapshot.tip()
    return {"height": tip.height, "block": tip.block_hash.hex()} if tip else {"height": 0}


async def _run_node(name: str, height: int) -> None:
    reached = 0
    with trio.fail_after(WAIT_S_MAX):
        async with running(f"node run --config {name}/node.toml"):
            while reached < height:
                await trio.sleep(0.5)
                with suppress(Corrupt, Unavailable):  # it has no chain yet
                    reached = read_tip(Path(name))["height"]
