"""A user's program, written against release 0.1.0. Tests run it with that one and with today's.

    python -m tests.releases.old_client ERRAND TESTNET URL [NAME=VALUE ...]

It prints what it has found as JSON. It must not use anything that the release did not have, except
in `use_second_schema` and with `version=2`: these are written against release 0.12.0. The same
holds for `use_fourth_schema` and `version=4` with release 0.13.1, and for `use_fifth_schema`
and `version=5` with release 0.14.0.
"""

import io
import json
import sys
from contextlib import redirect_stdout
from dataclasses import MISSING, fields, replace
from hashlib import sha256
from pathlib import Path

import trio

from p2p_aios.cli.main import main as aios
from p2p_aios.codec import schema
from p2p_aios.crypto.keys import format_address
from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.errors import Invalid, Trait
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.sdk import Client, trust_genesis
from p2p_aios.sdk.ranges import read_range
from p2p_aios.types.genesis import Genesis
from p2p_aios.types.money import Transfer

try:
    from p2p_aios.rpc.jsonrpc.registry import read_parameters
except ImportError:  # in a release
    from p2p_aios.rpc.registry import read_parameters

WAIT_S_MAX = 90
NOTHING = "00" * 32
"""An id that no record has."""
SCHEMAS = {
    query.name: getattr(chapter, "schema", 1)  # 0.1.0 has no such field
    for chapter in reversed(RULEBOOK.chapters)
    for query in chapter.queries
}
"""The schema version that brought each query."""
READING = (
    *("node status", "node peers", "chapter list", "validator list", "worker list"),
    *("account show {bob}", "account history {bob}", "account supply", "supply"),
    *("block show {height}", "tx show {payment}", "tx wait {payment}", "block follow --count 1"),
    *("learn list", "job list", "provider list", "pash leaderboard", "verify supply"),
)
READING_OF_WORK = (
    *("learn show {task}", "learn rounds {task}", "learn why {task}", "job show {job}"),
    *("verify round --task {task} --round 0", "pash epoch 0", "verify epoch 0"),
)
READING_OF_SECOND = (
    *("contract list", "contract show 1", "gov status", "gov list", "gov show 1"),
    *("fairness list", "model list", "agent list"),
)
READING_OF_FOURTH = ("job show {training}", "study list", "worker list --sites")
CONTRACT = """(module
  (import "aios_v1" "storage_write" (func $write (param i32 i32 i32 i32)))
  (memory (export "memory") 1)
  (data (i32.const 0) "kv")
  (func (export "keep") (call $write (i32.const 0) (i32.const 1) (i32.const 1) (i32.const 1))))
"""


class User:
    """Has the wallets of a testnet, and asks one node."""

    def __init__(self, testnet, url):
        self.testnet, self.url = Path(testnet), url
        self.alice, self.bob = (load_keystore(self.wallet(name), None) for name in ("alice", "bob"))
        self.genesis = schema.from_json(
            Genesis, json.loads((self.testnet / "genesis.json").read_text())
        )

    def wallet(self, name):
        return self.testnet / "keys" / f"{name}.pem"

    def pay(self):
        """Pay bob 7 units with the SDK, and 3 with the command line. Both are final at `height`."""
        payment = trio.run(self._pay)
        bob = format_address(self.bob.address)
        sent = self._command(f"tx send {bob} 0.00000003 --timeout {WAIT_S_MAX}", "alice")
        return {"payment": payment.hex(), "height": sent[-1]["height"]}

    async def _pay(self):
        bob = format_address(self.bob.address)
        async with (
            Client(self.url, checked=self.genesis) as client,
            client.subscribe_blocks() as blocks,
            client.subscribe_events(["Transferred"], bob) as events,
            client.subscribe_receipts(bob) as receipts,
        ):
            transfer = Transfer(self.bob.address, 7)
            status = await client.send_and_wait(self.alice, transfer, timeout_s=WAIT_S_MAX)
            with trio.fail_after(WAIT_S_MAX):
                event = await _first(events, lambda notice: notice.height == status.height)
                receipt = await _first(receipts, lambda notice: notice.height == status.height)
                block = await _first(blocks, lambda told: told.header.height == status.height)
        assert (event.event.amount, receipt.receipt) == (7, status.receipt)
        assert event.block == receipt.block == block.hash
        return event.transaction

    def order_work(self):
        """One round of learning by all contributors, and a job that scores the base model."""
        task = trio.run(self._train).hex()
        job = self._command(f"job submit evaluate --task {task} --window 400 --wait", "alice")
        return {"task": task, "job": job[-1]["id"]}

    async def _train(self):
        # Only the release runs this errand, so it may use what is not public.
        from testnet.folder.digits import digits_task
        from testnet.folder.layout import layout_at, read_plan

        layout = layout_at(self.testnet)
        task = digits_task(layout, read_plan(layout), rounds=1)
        # So that no deadline passes on a busy machine. A phase ends when all have done their part.
        windows = {f"{phase}_blocks": 400 for phase in ("commit", "reveal", "attest")}
        task = replace(task, updates_min=task.seats, **windows)
        async with Client(self.url) as client, client.subscribe_rounds() as rounds:
            for blob in (layout.test_shard, layout.base_model):
                await client.put_blob(blob.read_bytes())
            await client.send_and_wait(self.alice, task, timeout_s=WAIT_S_MAX)
            return (await _first(rounds, lambda round: round.closed is not None)).task

    def use_second_schema(self):
        """Deploy and call a contract, and propose a price. Returns what queries can ask for."""
        return trio.run(self._use_second_schema)

    async def _use_second_schema(self):
        from wasmtime import wat2wasm

        from p2p_aios.sdk import contracts, governance
        from p2p_aios.types.proposals import SetParameter

        validator = load_keystore(self.testnet / "nodes" / "node-0" / "validator.pem", None)
        file = self.testnet.parent / "keeper.wasm"
        file.write_bytes(wat2wasm(CONTRACT))
        file.with_suffix(".abi").write_text("keep()\n")
        wasm, price = contracts.read_contract(file), [SetParameter("work_price", 5000)]
        async with Client(self.url, checked=self.genesis) as client:
            keeper = await contracts.deploy_contract(client, self.alice, wasm, timeout_s=WAIT_S_MAX)
            await keeper.call(self.alice, "keep", timeout_s=WAIT_S_MAX)
            await governance.submit_proposal(client, validator, "Pay", price, timeout_s=WAIT_S_MAX)
        return {"contract": format_address(keeper.address), "wasm": wasm.hex()}

    def use_fourth_schema(self, token):
        """Order a training that finds no workers, and cancel it. Then do the same as JSON."""
        return trio.run(self._use_fourth_schema, token)

    async def _use_fourth_schema(self, token, recipe=b"a"):
        from p2p_aios.sdk.earnings import read_totals
        from p2p_aios.sdk.node_jobs import cancel_node_job
        from p2p_aios.types.compute import CancelJob
        from p2p_aios.types.node_jobs import JobTicket
        from p2p_aios.types.trainings import SubmitTraining, TrainingWork, training_id

        async with Client(self.url, token, checked=self.genesis) as client:
            work = TrainingWork(await client.put_blob(recipe), (await client.put_blob(b"b"),), 2)
            id = training_id(self.alice.address, work)
            for action in (SubmitTraining(work, 10**7, 20), CancelJob(id)):
                await client.send_and_wait(self.alice, action, timeout_s=WAIT_S_MAX)
            rows = [{"x": number, "y": "ab"[number % 2]} for number in range(60)]
            order = {"task": "train", "rows": rows, "options": {"label": "y"}}
            ticket = await client.request("job.run", JobTicket, **order)
            ended = await cancel_node_job(client, ticket.id, WAIT_S_MAX)
            assert (ended.state.is_open, ended.cost) == (False, 0), ended
            assert (await read_totals(client)).workers == ()
        return {"training": id.hex()}

    def use_fifth_schema(self, token):
        """As `use_fourth_schema`. Then find the job again."""
        made = trio.run(self._use_fourth_schema, token, b"of schema 5")
        trio.run(self._find_jobs, token)
        return made

    async def _find_jobs(self, token):
        from p2p_aios.sdk.node_jobs import list_node_jobs, locate_node_job

        async with Client(self.url, token, checked=self.genesis) as client:
            newest = (await list_node_jobs(client)).jobs[0]
            assert await locate_node_job(client, newest.id) is not None
            assert "/p2p/" in await client.transit.node()

    def read(self, height, payment, task=NOTHING, job=NOTHING, version=1, **made):
        """Answers about the chain at one height. Those with proofs must be the same."""
        ids = {"learn": task, "job": job, "payment": payment, "version": int(version), "made": made}
        ids["training"] = made.pop("training", NOTHING)
        plain, proven = (
            trio.run(self._read, checked, int(height), ids) for checked in (None, self.genesis)
        )
        differing = {
            name: (plain[name], proven[name]) for name in plain if plain[name] != proven[name]
        }
        assert not differing, differing
        return plain

    async def _read(self, checked, height, ids):
        async with Client(self.url, checked=checked) as client:
            block = await client.block(height, has_transactions=True, has_outcome=True)
            paid = await client.transaction(bytes.fromhex(ids["payment"]))
            paying = await client.block(paid.height, has_outcome=True)
            answers = {
                "block": replace(block, certificate=None),  # each node may have another one
                "summary": (await client.blocks(height, 1))[0],
                "transaction": paid,
                "outcome of its block": paying.outcome,
                "genesis": (await client.chain())[1],
                "params": await client.params(),
            }
            await self._read_passing(client, block.header)
            answers = {name: schema.to_json(answer) for name, answer in answers.items()}
            for query in RULEBOOK.queries:
                if (asked := self._question(query, ids)) is not None:
                    try:
                        view = await client.read(query, asked, height)
                        answers[query.name] = schema.to_json(view, query.view)
                    except Invalid as refusal:
                        answers[query.name] = {
                            "refused": refusal.code,
                            "is_absent": refusal.has(Trait.ABSENT),
                        }
            return answers

    async def _read_passing(self, client, header):
        """What differs between nodes, or from one moment to the next."""
        assert (await client.status()).height >= header.height
        assert len(await client.peers()) < len(self.genesis.validators)
        assert (await client.checkpoint()).committee.members
        assert (await client.history(self.bob.address)).entries
        assert (await client.prove_block(header.height)).headers[0] == header
        assert (await client.prove_state(b"\x01", header.height)).nodes
        assert (await read_range(client, header, bytes(32)))[0]
        assert "node.status" in [method["name"] for method in (await client.discover())["methods"]]
        await client.jobs(is_closed=True)
        cid = await client.put_blob(b"hello")
        assert (await client.has_blob(cid), await client.get_blob(cid)) == (True, b"hello")

    def _question(self, query, ids):
        """Parameters for a query. None if it is newer than the release, or needs a newer one."""
        if SCHEMAS[query.name] > ids["version"]:
            return None
        account = format_address(self.bob.address)
        known = {
            **dict.fromkeys(("address", "owner", "provider"), account),
            "id": ids.get(query.name.partition(".")[0], NOTHING),
            "task": ids["learn"],
            "work": NOTHING,
            "file": "bafkreihdwdcefgh4dqkjv67uzcmw7ojee6xedzdetojuzjevtenxquvyku",
            "round": 0,
            "epoch": 0,
        }
        if SCHEMAS[query.name] > 1:
            known |= _second_parameters(query.name, account, **ids["made"])
        needed = [field.name for field in fields(query.parameters) if field.default is MISSING]
        if not set(needed) <= set(known):
            return None
        return read_parameters(query.parameters, {name: known[name] for name in needed})

    def commands(self, version=1, **names):
        """The JSON of commands that read. Then they run again, and demand proofs."""
        lines = READING + (READING_OF_WORK if "task" in names else ())
        lines += READING_OF_SECOND if int(version) > 1 else ()
        lines += READING_OF_FOURTH if int(version) > 3 else ()
        names["bob"] = format_address(self.bob.address)
        printed = {line: self._command(line.format(**names)) for line in lines}
        checkpoint = self.testnet / "checkpoint.json"
        for line in lines:
            # Each time the first committee: a command renews the file, which then proves less.
            checkpoint.write_text(json.dumps(schema.to_json(trust_genesis(self.genesis))))
            self._command(f"{line.format(**names)} --checkpoint {checkpoint}")
        return printed

    def _command(self, line, signer=None):
        key = ["--key", str(self.wallet(signer))] if signer else []
        with redirect_stdout(io.TextIOWrapper(io.BytesIO(), write_through=True)) as output:
            status = aios([*line.split(), *key, "--rpc", self.url, "--json"])
        printed = output.buffer.getvalue().decode()
        assert status == 0, f"aios {line}: {printed}"
        return [json.loads(value) for value in printed.splitlines()]


def _second_parameters(query, account, contract, wasm):
    return {
        **dict.fromkeys(("number", "model", "standard", "agent"), 1),
        **dict.fromkeys(("worker", "payer"), account),
        "address": contract if query.startswith("contract.") else account,
        "contract": contract,
        "code": sha256(bytes.fromhex(wasm)).hexdigest() if query == "contract.code" else wasm,
        "key": b"k".hex(),
        "method_name": "keep",
        "name": "loans",
        "changes": [{"type": "SetParameter", "name": "work_price", "value": 5000}],
    }


async def _first(notifications, is_wanted):
    async for notice in notifications:
        if is_wanted(notice):
            return notice
    raise AssertionError("the subscription ended")


if __name__ == "__main__":
    errand, testnet, url, *named = sys.argv[1:]
    print(json.dumps(getattr(User(testnet, url), errand)(**dict(n.split("=") for n in named))))
