"""Made the two files beside it. Run it with the Python of commit a59466b, in an empty folder.

    .testnet/    two validators and two contributors
    observer/    a node of the same chain that was stopped earlier

The chain has transfers, two finished tasks and a settled job. At its end, a third task waits for
the second of two commitments, and a second job for its worker.
"""

import json
import subprocess
import sys
import tarfile
import time
from pathlib import Path

import numpy as np
import trio
from compute.digits import load_digits_split
from compute.evaluate import _forward
from compute.models.layout import split_layers
from compute.parameters import read_model
from compute.quantize import quantize

from compute import exact
from p2p_aios.codec import schema
from p2p_aios.crypto.keys import format_address
from p2p_aios.ledger import tables
from p2p_aios.sdk import Client
from p2p_aios.store.chain import ChainStore
from p2p_aios.types.block import Block
from p2p_aios.types.genesis import chain_id, genesis_from_json
from p2p_aios.types.receipt import BlockOutcome
from p2p_aios.types.transaction import Transaction

AIOS = str(Path(sys.executable).with_name("aios"))
TASK = """\
rounds = {rounds}
budget = "100.00000001"
base_file = "{kind}.bin"
test_shard_file = "test.bin"
bond = "3"
commit_blocks = 1000
reveal_blocks = 200
attest_blocks = 200
[model]
kind = "{kind}"
layers = [{layers}]
activation = "sigmoid"
[plan]
epochs = 4
batch = 16
learning_rate = 0.5
"""
LEFT_OUT = ("logs", "state.json")
"""They name paths and processes of the machine."""
ROWS = load_digits_split()[1]
ALICE = ("--key", ".testnet/keys/alice.pem")


def aios(*words):
    """The last value that the command prints."""
    print(*words, flush=True)
    printed = subprocess.run([AIOS, "--json", *words], stdout=subprocess.PIPE, check=True).stdout
    return json.loads(printed.splitlines()[-1])


def submit_task(rpc, kind, layers, rounds, *options):
    aios("learn", "base", "--model", kind, "--layers", layers, "--out", f"{kind}-{rounds}.bin")
    text = TASK.format(kind=kind, layers=layers, rounds=rounds)
    Path("task.toml").write_text(text.replace(f"{kind}.bin", f"{kind}-{rounds}.bin"))
    aios(*rpc, "learn", "submit", "task.toml", *ALICE, *options)


def play(rpc):
    np.savez("test.npz", x=ROWS.x[:60], y=ROWS.y[:60])
    aios("learn", "shard", "test.npz", "--out", "test.bin")
    Path("note.txt").write_text("A blob that belongs to no task.\n")
    aios(*rpc, "blob", "put", "note.txt")
    aios(*rpc, "tx", "send", format_address(bytes(range(20))), "12.34567891", *ALICE)
    peer = aios("node", "address", "--config", ".testnet/nodes/node-0/config.toml")["address"]
    listen = ("--listen", "/ip4/127.0.0.1/tcp/0", "--rpc-listen", "127.0.0.1:0")
    aios("node", "init", "observer", "--genesis", ".testnet/genesis.json", "--peer", peer, *listen)
    observer = subprocess.Popen([AIOS, "node", "run", "--config", "observer/node.toml"])
    job = ("job", "submit", "evaluate", "mlp-2.bin", "test.bin", "--layers", "64,16,10", *ALICE)
    try:
        submit_task(rpc, "mlp", "64,16,10", 2, "--follow")
        aios(*rpc, *job, "--wait")
    finally:
        observer.terminate()
        observer.wait()
    submit_task(rpc, "linear", "64,10", 1, "--follow")
    aios("testnet", "kill", "worker-1", "--signal", "STOP")
    submit_task(rpc, "linear", "64,10", 3)
    time.sleep(10)
    aios("testnet", "kill", "worker-0", "--signal", "STOP")
    aios(*rpc, *job, "--payment", "7")
    aios(*rpc, "tx", "send", format_address(bytes(range(1, 21))), "5", *ALICE)


def open_store(folder):
    genesis = genesis_from_json(json.loads(Path(".testnet/genesis.json").read_text()))
    return ChainStore.open(Path(folder, "data", "chain"), chain_id(genesis))


def describe(store):
    """The records at the tip, and the blocks with transactions, as this program shows them."""
    names = ("SUPPLY", "VALIDATORS", "WORKERS", "JOBS", "TASKS", "ROUNDS")
    facts = {"height": store.tip().height, "blocks": {}}
    for name, table in ((name.lower(), getattr(tables, name)) for name in names):
        facts[name] = [schema.to_json(table.decode(v)) for _, v in store.state_items(table.prefix)]
    accounts = store.state_items(tables.ACCOUNTS.prefix)
    facts["balances"] = {
        format_address(k[1:]): tables.ACCOUNTS.decode(v).balance for k, v in accounts
    }
    for height in range(1, facts["height"] + 1):
        block = schema.decode(Block, store.read_block(height))
        outcome = schema.decode(BlockOutcome, store.read_outcome(height))
        if block.transactions or outcome.events:
            signed = [schema.to_json(schema.decode(Transaction, raw)) for raw in block.transactions]
            shown = {"header": schema.to_json(block.header), "transactions": signed}
            facts["blocks"][height] = shown | schema.to_json(outcome)
    return facts


async def predict(url):
    """For each trained model: the classes of the first 20 test rows."""
    classes = {}
    async with Client(url) as client:
        for view in await client.tasks():
            if view.model != view.specification.base:
                spec = view.specification.model
                weights = read_model(await client.get_blob(view.model), spec)
                layers = [(exact.limbs_of(w), b) for w, b in split_layers(spec, weights)]
                logits = _forward(spec.activation, layers, quantize(ROWS.x[:20]))
                classes[view.id.hex()] = logits.argmax(axis=1).tolist()
    return classes


def anonymous(entry):
    entry.uname = entry.gname = ""
    return None if Path(entry.name).name in LEFT_OUT else entry


def main(target):
    aios("testnet", "up", "--nodes", "2", "--workers", "2", "--detach")
    try:
        url = aios("testnet", "env")["AIOS_RPC"]
        play(("--rpc", url))
        facts = {"rows": ROWS.x[:20].tolist(), "predictions": trio.run(predict, url)}
    finally:
        aios("testnet", "down")
    with tarfile.open(target / "folders.tar.xz", "w:xz") as packed:
        for folder in (".testnet", "observer"):
            packed.add(folder, filter=anonymous)
    for name in (".testnet/nodes/node-0", ".testnet/nodes/node-1", "observer"):
        with open_store(name) as store:
            facts[Path(name).name] = describe(store)
    highest = max(facts.pop("node-0"), facts.pop("node-1"), key=lambda node: node["height"])
    del facts["observer"]["blocks"]
    (target / "answers.json").write_text(json.dumps(facts | {"testnet": highest}) + "\n")


if __name__ == "__main__":
    main(Path(__file__).parent)
