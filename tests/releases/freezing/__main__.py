"""Freezes what a node and its users store: `python -m tests.releases.freezing FOLDER [SAME ...]`.

It writes `stored.tar.xz` and `stored.json` into FOLDER. `frozen` says what is in them. First a
script makes a chain with every action (`story`). Then a real node goes on with it, while users,
contributors and operators run the commands that leave files behind.

`just freeze-release` runs it with the source of a release. SAME names what that stores as an
earlier one did, and what is therefore left out: `operators`, `clinics`.
"""

import json
import sys
import tempfile
from contextlib import chdir, suppress
from pathlib import Path
from unittest.mock import patch

import numpy as np
import trio

from compute.contributor.commitments import CommitmentStore
from compute.contributor.enrolment import default_folder, settle_chain
from compute.contributor.rounds import COMMITMENTS
from compute.planning.taskfile import read_task
from p2p_aios.codec import schema
from p2p_aios.crypto.keys import format_address
from p2p_aios.crypto.keystore import save_keystore
from p2p_aios.errors import Unavailable
from p2p_aios.ledger.storage.records import PROVIDERS
from p2p_aios.rpc.accounts.histories import AccountHistories
from p2p_aios.types.storage import StorageProven
from testnet.folder.creation import Wish, create
from testnet.folder.layout import layout_at
from tests.releases.freezing import answers, clinics, frozen, jobs, operators, trainings
from tests.releases.freezing.commands import HOME, ON_LOOPBACK, aios
from tests.releases.freezing.mistakes import MistakenStage
from tests.releases.freezing.rounds import COLUMNS, Round, make_rows
from tests.releases.freezing.stage import KEYS, LiveStage, key, open_live, open_scripted
from tests.releases.freezing.storage import STORING, provide
from tests.releases.freezing.story import make_story_genesis, tell_story
from tests.releases.freezing.validators import KEEPER, WINDOW_BLOCKS
from tests.releases.packing import pack

CONFIG = Path("node/node.toml")
TASK = f"""\
rounds = 4
budget = "120"
base_file = "base.bin"
test_shard_file = "test.bin"
seats = 3
commit_blocks = {WINDOW_BLOCKS}
reveal_blocks = {WINDOW_BLOCKS}
attest_blocks = {WINDOW_BLOCKS}

[model]
kind = "mlp"
layers = [{COLUMNS}, 8, 3]

[plan]
epochs = 2
batch = 10
learning_rate = 0.05
"""


async def make_node() -> None:
    """The folder of `aios node init`, but with the keys that the genesis knows."""
    Path("genesis.json").write_text(json.dumps(schema.to_json(make_story_genesis())))
    await aios(f"node init node --genesis genesis.json --validator {ON_LOOPBACK}")
    Path("genesis.json").unlink()
    for name, pair in (("validator.pem", KEEPER), ("peer.pem", key("peer of keeper"))):
        (CONFIG.parent / name).unlink()
        save_keystore(CONFIG.parent / name, pair, None)
    with CONFIG.open("a") as config:
        # Or else the node of a test would delete them, a month after they were frozen.
        config.write('\n[store]\nkeep_rounds_days = "forever"\nkeep_models_days = "forever"\n')
        config.write(f'\n[provider]\nroom_gib = 1\nowner = "{format_address(KEEPER.address)}"\n')


def write_inputs() -> None:
    """What a user has before the first command."""
    Path("inputs").mkdir()
    Path("inputs/passphrase").touch(0o600)
    Path("inputs/passphrase").write_text(f"{frozen.PASSPHRASE}\n")
    Path("inputs/report.bin").write_bytes(frozen.REPORT)
    Path("inputs/visits.csv").write_text(frozen.VISITS)
    Path("inputs/task.toml").write_text(TASK)
    for name, seed in (("test", 0), ("secret", 2000)):
        rows = make_rows(seed)
        np.savez(f"inputs/{name}.npz", x=rows.x, y=rows.y)
    for name in ("alice", "bob", "carol"):
        save_keystore(Path(f"inputs/{name}.pem"), KEYS[name], None)


async def use_commands(stage: LiveStage) -> dict:
    await stage.until(lambda: stage.state.get(PROVIDERS, KEEPER.address))
    *_, stored, _, registered, _, _, _ = await aios(
        "key import alice inputs/alice.pem --no-passphrase",
        "key import bob inputs/bob.pem --passphrase-file inputs/passphrase",
        "init frozen --key alice",
        "node checkpoint --out checkpoint.json",
        "storage put inputs/report.bin --days 0.05",
        "pump in inputs/visits.csv visits",
        "data register visits --label ward",
        "worker offer-rows inputs/secret.npz --rows 15",
        f"learn base --layers {COLUMNS},8,3 --out inputs/base.bin",
        "learn shard inputs/test.npz --out inputs/test.bin",
        url=stage.url,
    )
    # The command refuses a task without a protection, but the story's trainers state none.
    draft = read_task(Path("inputs/task.toml"))
    for blob in draft.uploads:
        stage.blobs.put(blob)
    task = await stage.submit(KEYS["alice"], draft.task)
    (kept,) = await aios("storage put visits", url=stage.url)
    return {
        "object": stored["object"],
        "dataset_object": kept["object"],
        "dataset": registered["receipt"]["events"][0]["dataset"],
        "task": task.hex(),
    }


async def leave_work_open(stage: LiveStage, task: bytes) -> dict:
    """Settle two rounds. In the third, one contributor commits, and keeps its update on disk."""
    await Round(stage, task).play()
    settled = Round(stage, task)
    await settled.play()
    current = Round(stage, task)
    contributor, *_ = await current.seats()
    folder = default_folder(HOME, contributor.address)
    update = current.train(contributor)
    CommitmentStore(folder / COMMITMENTS).save(update)
    await settle_chain(folder, None, stage.url, None)
    await current.commit({contributor: update})
    await jobs.register_evaluator(stage)
    return {
        "contributor": format_address(contributor.address),
        "job": (await jobs.order_job(stage, WINDOW_BLOCKS)).hex(),
        "settled_round": settled.number,
        "settled_result": schema.to_json(settled.record.settled),
    }


async def write_histories(chain) -> None:
    """A running node writes its index of accounts only after a thousand blocks."""
    folder = CONFIG.parent / "data" / "history"
    histories = AccountHistories(folder, chain.snapshot, chain.rulebook.vocabulary)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(histories.run)
        covered = 0
        while covered < chain.tip.height:
            await trio.sleep(0.1)
            with suppress(Unavailable):  # the index is being opened
                covered = (await histories.read(KEEPER.address, None, 1)).last
        nursery.cancel_scope.cancel()


async def make_all(same: list[str]) -> dict:
    await make_node()
    write_inputs()
    async with open_scripted(CONFIG, kind=MistakenStage) as scripted:
        await tell_story(scripted)
    async with open_live(CONFIG) as stage, trio.open_nursery() as nursery:
        nursery.start_soon(provide, stage, STORING[:2], lambda: False)
        facts = await use_commands(stage)
        stage.blobs.pin_all(list(stage.blobs), 10**9)  # the task waits longer than its pins last
        if "operators" not in same:
            facts |= await operators.make_archives(stage)
        if "clinics" not in same:
            facts |= await clinics.leave_masked_task(stage)
        facts |= await leave_work_open(stage, bytes.fromhex(facts["task"]))
        facts |= await trainings.leave_training_open(stage)
        await stage.until(
            lambda: any(proof.provider == KEEPER.address for proof in stage.seen(StorageProven))
        )
        printed = await answers.run_commands(stage, facts)
        nursery.cancel_scope.cancel()
    if "operators" not in same:
        await aios(f"node backup --config {CONFIG} --out backup.zip")
        await operators.found_network()
        facts["tips"] = {
            name: operators.read_tip(Path(name)) for name in (*operators.OBSERVERS, "founder")
        }
    async with open_scripted(CONFIG) as stopped:
        tip = stopped.chain.tip
        Path(frozen.ANSWERS).write_text(json.dumps(answers.collect(stopped) | {"printed": printed}))
        with patch("p2p_aios.rpc.accounts.histories.UNWRITTEN_BLOCKS_MAX", 1):
            await write_histories(stopped.chain)
    create(layout_at(Path("testnet")), Wish(nodes=1, workers=0, has_ray=False))
    chapters = stopped.chain.rulebook.chapters
    return {
        "height": tip.height,
        "block": tip.hash.hex(),
        **facts,
        "actions": sorted({rule.action.__name__ for part in chapters for rule in part.rules}),
        "events": sorted({event.__name__ for part in chapters for event in part.events}),
    }


def freeze(target: Path, same: list[str]) -> None:
    target.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name).resolve()
        with chdir(folder):
            facts = trio.run(make_all, same)
        pack(folder, target / frozen.ARCHIVE)
    (target / frozen.FACTS).write_text(json.dumps(facts, indent=1) + "\n")


if __name__ == "__main__":
    freeze(Path(sys.argv[1]), sys.argv[2:])
