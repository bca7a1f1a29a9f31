"""What release 0.1.0a1 offered to programs, as `offered-a59466b.txt` lists it, is still there."""

import json
from dataclasses import fields
from importlib import import_module
from pathlib import Path

import jsonschema
import pytest
import trio
import typer

from p2p_aios.cli import main
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.keys import format_address
from p2p_aios.rpc.config import RpcConfig
from p2p_aios.rpc.methods import METHODS
from p2p_aios.sdk import Client
from p2p_aios.units import AIOS
from tests.cli.command_lines import BASE, SHARD
from tests.rpc.serving import serving
from tests.rpc.world import ALICE, GENESIS, TASK, VALIDATOR, WORKER, open_tasks, settle_round

LOCK = Path(__file__).with_name("offered-a59466b.txt").read_text()
UNDERIVED = {
    "p2p_aios.types.event:AttestOpened": {"base", "updates"},
    "p2p_aios.types.event:EpochSettled": {"paid_validators", "paid_contributors", "returned"},
    "p2p_aios.types.gateway:Answer": {"result"},
    "p2p_aios.types.gateway:Judged": {"verdicts", "aggregate", "score"},
    "p2p_aios.types.gateway:Signed": {"output"},
    "p2p_aios.types.learning:AttestRound": {"verdicts"},
}
"""Fields whose values are no longer in these records: see docs/operators/upgrades.md."""


def offered(kind):
    return [words[1:] for words in map(str.split, LOCK.splitlines()) if words[0] == kind]


def test_every_python_name_is_there():
    lacking = {}
    for path, *members in offered("python"):
        module, _, name = path.partition(":")
        value = getattr(import_module(module), name)
        if missing := {member for member in members if not hasattr(value, member)}:
            lacking[path] = missing
    assert lacking == UNDERIVED


def test_a_name_that_never_was_there_is_still_an_error():
    with pytest.raises(ImportError, match="Transfers"):
        from p2p_aios.types.transaction import Transfers  # noqa: F401


def test_every_command_option_and_method_is_there():
    for line, *options in offered("command"):
        command = typer.main.get_command(main.app)
        for name in line.split("/")[1:]:
            command = command.get_command(typer.Context(command), name)
            assert command is not None, line
        known = {name for given in command.params for name in (*given.opts, *given.secondary_opts)}
        assert set(options) <= {*known, *main.GLOBAL, "--json"}, line
    for name, *parameters in offered("rpc"):
        today = [field.name for field in fields(METHODS[name].parameters)]
        assert today[: len(parameters)] == parameters, name


async def test_a_program_registers_a_worker_submits_a_task_and_asks_in_a_batch():
    from p2p_aios.types.compute import JobKind, RegisterWorker
    from p2p_aios.types.learning import Activation, ModelKind, ModelSpec, Rule, SubmitTask
    from p2p_aios.types.transaction import check_transaction
    from p2p_aios.types.views import NodeStatus, SupplyView

    model = ModelSpec(ModelKind.MLP, (6, 8, 3), Activation.RELU)
    given = (model, cid_of(BASE), TASK.plan, Rule.MEAN, cid_of(SHARD), 1 << 27, 3, 4, 1, 60, 60, 60)
    task = SubmitTask(*given, budget=10 * AIOS, bond=AIOS)
    async with serving() as served, Client(served.url) as client, trio.open_nursery() as nursery:
        nursery.start_soon(served.backend.run)
        for blob in (BASE, SHARD):
            await client.put_blob(blob)
        await client.send_and_wait(WORKER, RegisterWorker(VALIDATOR.address, 1, (JobKind.TRAIN,)))
        sent = await client.send_and_wait(ALICE, task)
        stored = (await client.task(sent.id)).specification
        (worker,) = await client.workers()
        questions = [(NodeStatus, "node.status", {}), (SupplyView, "supply.get", {})]
        status, supply = await client.request_all(questions)
        nursery.cancel_scope.cancel()
    assert (stored.rule, stored.rounds, stored.update_limit) == (Rule.MEAN, 3, 1 << 27)
    assert stored.aggregation.preparations == ()
    assert stored.test_rows > 1
    assert worker.bond == GENESIS.params.worker_bond_min
    assert supply.is_balanced
    assert check_transaction(schema.encode(sent.transaction), status.chain_id).id == sent.id


def test_former_and_present_calls_give_the_same():
    from p2p_aios.crypto.keystore import export_public_pem
    from p2p_aios.ledger.chapters import RULEBOOK
    from p2p_aios.sdk.answers import name_of, or_refusal, read_answer
    from p2p_aios.types.compute import AggregateArguments
    from p2p_aios.types.learning import Rule, Score
    from p2p_aios.types.notices import EVENT_KINDS, make_filter

    former = AggregateArguments(TASK.model, rule=Rule.MEAN, update_limit=5)
    assert former == AggregateArguments(TASK.model, TASK.aggregation, 5)
    assert {"Transferred", "EpochSettled"} <= set(EVENT_KINDS)
    today = make_filter(RULEBOOK.vocabulary, ["EpochClosed"], None)
    assert make_filter(["EpochSettled"], None) == today
    score = {"loss": 1, "correct": 2, "rows": 3}
    assert read_answer(Score, score) == or_refusal(Score, score) == Score(1, 2, 3)
    assert (name_of(None), name_of(ALICE.address)) == (None, format_address(ALICE.address))
    assert export_public_pem(ALICE).startswith("-----BEGIN PUBLIC KEY-----\n")


@pytest.mark.parametrize(("path", "default"), [("/?schema=0", 1), ("/", 0)])
async def test_answers_have_the_former_fields_for_those_who_ask(path, default):
    async with serving(RpcConfig(port=0, default_schema=default)) as served:
        (task,) = await open_tasks(served.backend, TASK)
        await settle_round(served.backend, task, 0)
        async with Client(served.url) as client:
            view = await client.round(task, 0)
        calls = {
            "learn.round": [task.hex(), 0],
            "learn.get": [task.hex()],
            "chain.genesis": [],
            "block.get": {"height": view.closed, "outcome": True, "transactions": True},
            "rpc.discover": [],
        }
        batch = [
            {"jsonrpc": "2.0", "id": method, "method": method, "params": params}
            for method, params in calls.items()
        ]
        former, present = [
            {each["id"]: each["result"] for each in (await served.http.post(at, json=batch)).json()}
            for at in (path, "/?schema=1")
        ]
    assert view.paid == view.seats[0].paid > 0
    added = {"paid": str(view.paid), "attested": [format_address(VALIDATOR.address)]}
    assert former["learn.round"] == present["learn.round"] | added
    assert former["learn.get"]["specification"]["rule"] == "mean"
    params = former["chain.genesis"]["params"]
    assert (params["validator_share"], params["contributor_share"]) == (3 * 10**8, 6 * 10**8)
    outcome = former["block.get"]["outcome"]
    events = [*outcome["events"], *(e for each in outcome["receipts"] for e in each["events"])]
    (settled,) = [event for event in events if event["type"] == "RoundSettled"]
    assert (settled["paid"], settled["score"]) == (str(view.paid), former["learn.round"]["score"])
    assert '"attested"' not in json.dumps(present)
    document = former.pop("rpc.discover")
    for method in document["methods"]:
        if method["name"] in former:
            described = {**method["result"]["schema"], "components": document["components"]}
            jsonschema.validate(former[method["name"]], described)
