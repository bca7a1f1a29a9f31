"""`aios db archive` into a folder, and `aios db replay` from there."""

import gzip
import json
from dataclasses import replace
from pathlib import Path

import pytest

from p2p_aios.codec import schema
from p2p_aios.crypto.hashing import sha256
from p2p_aios.node.archive.index import load_index, save_index
from p2p_aios.node.archive.parts import encode_entry, open_part, read_part
from p2p_aios.store.dropping import KeptHistory
from p2p_aios.types.money import Transfer
from p2p_aios.types.vote import Certificate
from tests.cli.test_cli_db import CONFIG, FOUNDERS
from tests.node.founders import ALICE, BOB, Founders

EPOCH = FOUNDERS.params.epoch_blocks


class PruningNode:
    """A stopped node that keeps the blocks of two epochs."""

    def __init__(self, run, folder):
        self.run, self.folder, self.archive = run, folder, folder / "copy"
        (folder / "node.toml").write_text(f"{CONFIG}[store]\nkeep_history_days = 2\n")
        (folder / "genesis.json").write_text(json.dumps(schema.to_json(FOUNDERS.genesis)))

    async def grow(self, blocks):
        options = {"keep_blocks": 2, "history": KeptHistory(0, 2 * EPOCH)}
        async with FOUNDERS.open_chain(self.folder / "data" / "chain", **options) as chain:
            await FOUNDERS.extend(
                chain, FOUNDERS.transaction(chain, ALICE, Transfer(BOB.address, 1))
            )
            await FOUNDERS.history(chain, blocks - 1)

    def db(self, *words):
        config = str(self.folder / "node.toml")
        told = self.run("db", *map(str, words), "--config", config, "--json").json
        return told.get("error", told)

    def pack(self):
        return self.db("archive", "--to", self.archive)

    def replay(self):
        return self.db("replay", "--archive", self.archive)

    def forge(self, change):
        """Changes the blocks of the only part, and makes the index agree."""
        index = load_index(self.archive, FOUNDERS.chain_id)
        (part,) = index.parts
        with open_part(self.archive, part) as file:
            blocks = change(list(read_part(file, part)))
        data = gzip.compress(b"".join(encode_entry(*each) for each in blocks))
        (self.archive / part.name).write_bytes(data)
        save_index(self.archive, replace(index, parts=(replace(part, sha256=sha256(data)),)))


@pytest.fixture
def node(run, tmp_path: Path):
    (tmp_path / "node").mkdir()
    return PruningNode(run, tmp_path / "node")


async def test_a_node_that_drops_blocks_replays_its_whole_chain(node):
    await node.grow(3)
    assert node.pack()["archive"] is None
    for epochs in range(1, 6):
        await node.grow(EPOCH)
        told = node.pack()
        assert (told["epochs"], told["parts"], told["new_blocks"]) == (epochs, epochs, EPOCH)
    assert (node.pack()["new_blocks"], told["repeat_within_days"]) == (0, 2)
    assert "--archive" in node.db("replay")["message"]
    told = node.replay()
    assert (told["verdict"], told["height"], told["transactions"]) == ("same", 5 * EPOCH + 3, 6)
    node.db("compact")
    assert node.db("check")["verdict"] == "sound"
    (node.folder / "data").rename(node.folder / "gone")
    assert node.replay()["height"] == 5 * EPOCH


async def test_a_gap_is_told_and_the_archive_stays(node):
    await node.grow(EPOCH)
    node.pack()
    await node.grow(4 * EPOCH)
    index = (node.archive / "index.json").read_bytes()
    for fault in (node.pack(), node.replay()):
        assert (fault["code"], fault["archived_height"]) == ("archive_gap", EPOCH)
    assert (node.archive / "index.json").read_bytes() == index


def unsigned(blocks):
    block, certificate = blocks[-1]
    other = schema.decode(Certificate, blocks[0][1])
    forged = replace(other, ballot=schema.decode(Certificate, certificate).ballot)
    return [*blocks[:-1], (block, schema.encode(forged))]


@pytest.mark.parametrize(
    ("change", "code"),
    [
        (unsigned, "replay_differs"),
        (lambda blocks: [blocks[1], blocks[0], *blocks[2:]], "replay_differs"),
        (lambda blocks: [(block, None) for block, _ in blocks], "archive_damaged"),
        (lambda blocks: blocks[:-1], "archive_damaged"),
    ],
)
async def test_nothing_in_an_archive_is_trusted(node, change, code):
    await node.grow(EPOCH)
    node.pack()
    node.forge(change)
    assert node.replay()["code"] == code


async def test_wrong_files_are_named(node):
    await node.grow(EPOCH)
    assert node.replay()["code"] == "archive_missing"
    node.pack()
    file, part = node.archive / "index.json", node.archive / f"blocks-1-{EPOCH}.gz"
    text = file.read_text()
    file.write_text("\ufeff" + text.replace("\n", "\r\n"))
    assert node.replay()["verdict"] == "same"
    for wrong, code in (
        (text[:40], "archive_damaged"),
        (text.replace('"format": 1', '"format": 2'), "store_too_new"),
        (text.replace(FOUNDERS.chain_id.hex(), Founders(2).chain_id.hex()), "archive_other_chain"),
    ):
        file.write_text(wrong)
        assert (node.replay()["code"], node.pack()["code"]) == (code, code)
    file.write_text(text)
    part.write_bytes(part.read_bytes()[:-9])
    assert part.name in node.replay()["message"]
    assert node.pack()["code"] == "archive_damaged"
    part.unlink()
    assert node.replay()["code"] == "archive_damaged"
    assert node.run("db", "archive").code == 2
