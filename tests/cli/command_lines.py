"""A command line that works for every command of `aios`, made from what the command asks for."""

import json
import sqlite3
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any, Final

import trio
import typer

from compute.features.encoding import format_features, numbered_features
from compute.models.local_data import save_local_data
from compute.planning.tasktext import example_task
from p2p_aios.cli.main import app
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.crypto.keys import format_address
from p2p_aios.crypto.pkcs8 import encode_pem
from p2p_aios.node.backup.writing import write_backup
from p2p_aios.node.chain.local_chain import open_chain
from p2p_aios.node.folder import NodeFolder, write_node_folder
from p2p_aios.node.founding import encode_document
from p2p_aios.sdk.contracts import create_contract
from p2p_aios.store.chain import ChainStore
from p2p_aios.store.writer import SerialWriter
from p2p_aios.types.genesis import chain_id
from testnet.folder.creation import Asked, prepare
from testnet.folder.layout import layout_at
from tests.compute.flower.apps import write_app
from tests.compute.pretrained.tiny import write_pretrained
from tests.live.test_gateway_ray import BASE, SHARD, rows
from tests.node.entries import entry_of
from tests.pump.datasets import pump
from tests.rpc.world import ALICE, BOB, GENESIS

ID: Final = "ab" * 32
SAMPLES: Final[dict[str, str]] = {
    "PROFILE": "local",
    "NAME": "alice",
    "key new NAME": "carol",
    "HEIGHT|HASH": "0",
    "key import NAME": "carol",
    "key import FILE": "bob.pem",
    "ADDRESS|KEY": "bob",
    "[ADDRESS|KEY]": "bob",
    "AMOUNT": "1",
    "ID": ID,
    "[ID]": ID,
    "RAW": "00",
    "tx wait --timeout": "0.05",  # it waits in vain
    "tx batch FILE": "transfers.csv",
    "learn submit FILE": "task.toml",
    "blob put FILE": "base.bin",
    "PATH": "base.bin",
    "--room": "1",
    "--days": "1",
    "storage publish FILE": "base.bin",
    # Others of these commands let the node keep the usual one.
    "storage rm OBJECT": format_cid(cid_of(b"never stored")),
    "OBJECT": format_cid(cid_of(BASE)),
    "READER": "bob",
    "DATA.npz": "data.npz",
    "DATA": "data.npz",
    "TABLE": "table.csv",
    "INPUT": "table.csv",
    "INPUT...": "table.csv",
    "TABLE...": "table.csv",
    "[TABLE...]": " ".join(f"--site={format_address(key.address)}" for key in (ALICE, BOB)),
    "--formula": "y ~ x",
    **{f"study {kind} --out": "result" for kind in ("describe", "regress", "survival", "follow")},
    **{f"study {kind} --out": "result" for kind in ("train", "flower")},
    "--time": "x",
    "--event": "y",
    "--model": "model",
    "--label": "y",
    "--like": "table.csv",
    "TASK": ID,
    "model export MODEL": ID,
    "model import FOLDER": "model",
    "model publish FOLDER": "model",
    "model adapt MODEL": "model",
    "model show MODEL": ID,
    "model predict MODEL": ID,
    "model score MODEL": ID,
    "model fairness MODEL": ID,
    "model chat MODEL": "tiny",
    "model pull MODEL": "tiny",
    "[TABLE]": "table.csv",
    "fairness audit MODEL": ID,
    "verify fairness MODEL": ID,
    "verify job OUTPUT": "table.csv",
    "--standard": "1",
    "NUMBER": "1",
    "--name": "made",
    "[FOLDER]": "model",
    "MODEL": "base.bin",
    "SHARD": "test.bin",
    "BASE": "base.bin",
    "UPDATE": "base.bin",
    "CID": format_cid(cid_of(BASE)),
    "FOLDER": "newnode",
    "testnet logs name": "node-0",
    "testnet kill name": "node-0",
    "--address": "127.0.0.97:26399",
    "HOST:PORT": "127.0.0.97:26399",
    "JOB": ID,
    "--token-file": "ray.token",
    "--data": "data.npz",
    "bench batch --data": "data.npz",
    "--genesis": "genesis.json",
    "node init --genesis": "genesis.json",
    "validator register --owner": "bob",
    "--task": ID,
    "--round": "0",
    "--version": "2",
    "WORKER": "bob",
    "APP": "app",
    "DATE": "2012-01-01",
    "btc scan snapshot": "utxo.dat",
    "SOURCE": "shop.db",
    "DATASET": "dataset",
    "TARGET": "copy.db",
    "pump in DATASET": "made",
    "EPOCH": "0",
    "contract new FOLDER": "coin",
    "contract build FOLDER": "contract",
    "contract test FOLDER": "contract",
    "FOLDER|FILE": "contract",
    "CONTRACT": "1",
    "PROPOSAL": "1",
    "AGENT": "1",
    "AGENT...": "model",
    "agent receipt --hub": "127.0.0.1:0",  # no hub can be there
    "RECEIPT": "answer.json",
    "[MESSAGE]": "hello",
    "[AMOUNT]": "1",
    "[SCENARIO]...": "partition",
    "ITEM...": "tea",
    "OPTION...": "-- --data data.npz",
    "gov delegate ADDRESS|KEY": "none",  # another one would succeed only once
    "TITLE": "Title",
    "yes|no|abstain": "yes",
    "METHOD": "supply",
    "[ARGUMENTS]": "1",
    "--owner": "bob",
    "--mnist": "mnist",
    "network found --announce": "127.0.0.1",
    "ENTRY...": "north.json",
    "[ENTRY...]": "north.json",
    "--role": "site",
    "ADDRESS|KEY...": "bob",
    "node certificate NAME...": "localhost",
    "BACKUP": "backup.zip",
    "CHECKPOINT": "checkpoint.json",
    "node resume --height": "0",
    "chapter upgrade --epoch": "9",
    "OLD": "node.toml",
    "NEW": "../migrated",
}
"""By name or metavar of what is required, where needed after the command's name."""
OPTIONAL: Final[dict[str, str]] = {
    "--no-passphrase": "",
    "--timeout": "2",
    "--key": "alice",
    "--layers": "6,8,3",
    "--count": "1",
    "--out": "made.bin",
    "--dir": "net",
    "--message": "Hi",
    "--preset": "fast",
}
"""Given wherever a command knows them: so that it ends, and writes what it can write."""
STARTERS: Final = {
    *("bench", "node run", "testnet up", "testnet demo", "worker head", "worker join"),
    *(
        "events follow",
        "verify supply",
        "verify epoch",
        "attack",
        "econ",
        "explorer",
        "testnet train",
        "testnet qa",
        "worker attach",
    ),
}
"""Groups and commands that run for long, or wait for events, once nothing hinders them."""

DISKLESS: Final = {
    *(
        "bench aggregate",
        "bench batch",
        "bench transformer",
        "bench tuning",
        "bench committee",
        "bench settle",
        "econ sim",
        "explorer",
    ),
    *("events follow", "verify supply", "verify epoch"),
}
"""Starters that write no file."""


def command_lines() -> dict[str, list[str]]:
    """Arguments by the command's name."""
    root = typer.main.get_command(app)
    return dict(_lines(root, typer.Context(root, info_name="aios"), ()))


def _lines(command: Any, context: Any, path: tuple[str, ...]) -> Iterator[tuple[str, list[str]]]:
    if not hasattr(command, "commands"):
        name = " ".join(path)
        yield name, [*path, *(word for param in command.params for word in _words(name, param))]
        return
    for word in command.list_commands(context):
        found = command.get_command(context, word)
        inner = typer.Context(found, info_name=word, parent=context)
        yield from _lines(found, inner, (*path, word))


def _words(command: str, param: Any) -> list[str]:
    option = next((name for name in param.opts if name.startswith("--")), None)
    if option is not None and option in OPTIONAL:
        value = SAMPLES.get(f"{command} {option}", OPTIONAL[option])
        return [option, value] if value else [option]
    if option is not None and not param.required and f"{command} {option}" not in SAMPLES:
        return []
    asked = option or param.metavar or param.name
    sample = SAMPLES.get(f"{command} {asked}", SAMPLES.get(asked))
    assert sample is not None, f"say in SAMPLES what `aios {command}` gets for {asked}"
    return sample.split() if option is None else [option, sample]


def is_starter(command: str) -> bool:
    return command in STARTERS or command.partition(" ")[0] in STARTERS


def fill(folder: Path) -> None:
    """Write what the samples name; `home` beside it has the keys."""
    (folder / "bob.pem").write_bytes(encode_pem(BOB))
    (folder / "bob.pem").chmod(0o600)
    (folder / "transfers.csv").write_text("to,amount\nbob,1\n")
    task = example_task().replace("[64, 64, 10]", "[6, 8, 3]")
    (folder / "task.toml").write_text(f'protection = "default"\n{task}')
    create_contract(folder / "contract")
    write_pretrained(folder / "tiny")
    write_app(folder / "app")
    (folder / "north.json").write_bytes(encode_document(entry_of(0)))
    (folder / "base.bin").write_bytes(BASE)
    (folder / "test.bin").write_bytes(SHARD)
    save_local_data(folder / "data.npz", rows(1))
    (folder / "table.csv").write_text("x,y\n0.5,0\n1.5,1\n")
    (folder / "features.json").write_bytes(format_features(numbered_features(1, 2)))
    (folder / "ray.token").write_text("ab" * 32)
    (folder / "ray.token").chmod(0o600)
    (folder / "genesis.json").write_text(json.dumps(schema.to_json(GENESIS)))
    with closing(sqlite3.connect(folder / "shop.db")) as database:
        database.execute("CREATE TABLE orders AS SELECT 1 AS id")
    pump(folder / "shop.db", folder / "dataset")
    node = NodeFolder(
        folder / "n",
        folder / "genesis.json",
        "/ip4/127.0.0.1/tcp/19645",
        "127.0.0.1:18645",
        (),
        True,
    )
    write_node_folder(node)
    for file in (folder / "n").iterdir():
        file.rename(folder / file.name)
    with ChainStore.open(folder / "data" / "chain", chain_id(GENESIS)) as store:
        trio.run(open_chain, GENESIS, store, SerialWriter())
    write_backup(folder / "node.toml", folder / "backup.zip", lambda _: None)
    prepare(layout_at(folder / "net"), Asked(nodes=1, workers=0, has_ray=False))
