"""`rpc.discover` says of every method what the node does, in schemas that its answers satisfy."""

from collections.abc import Iterator
from dataclasses import MISSING, dataclass, fields, replace
from pathlib import Path
from typing import Annotated, Any

import pytest
from jsonschema import Draft7Validator

from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.codec.limits import Size
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid, InvariantBroken
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.governance.queries import TryChanges
from p2p_aios.rpc.jsonrpc.jsonschema import Schemas
from p2p_aios.rpc.jsonrpc.openrpc import describe_interface
from p2p_aios.rpc.jsonrpc.registry import JSON, read_parameters
from p2p_aios.rpc.methods import METHODS
from p2p_aios.sdk import Client, sign_action
from p2p_aios.sdk.socket import open_socket
from p2p_aios.solo.chain import open_solo
from p2p_aios.types.action import Action
from p2p_aios.types.agents import FundDeposit
from p2p_aios.types.compute import JobKind, SubmitJob
from p2p_aios.types.contracts import contract_address
from p2p_aios.types.governance import CastVote, ExecuteProposal, SubmitProposal, Support
from p2p_aios.types.model_records import ImportModel
from p2p_aios.types.protection import NO_PROTECTION
from p2p_aios.types.sites import DescribeSite, OfferedTable
from p2p_aios.types.storage import OfferStorage, OrderStorage
from p2p_aios.types.views import BlockSummary, EventNotice, NodeStatus, PeerView, ReceiptNotice
from p2p_aios.units import AIOS, ZERO_HASH, Amount, Hash, Height, Millis
from tests.compute.export import training
from tests.compute.export.masking import train_masked
from tests.ledger.agents.entries import disputing, entry
from tests.ledger.compute.test_batch_parts import part_order
from tests.ledger.contracts.deploying import COUNTER, deployment
from tests.ledger.fairness.test_standards import MODEL, STANDARD, UNFAIR
from tests.ledger.governance.test_changes import OPEN
from tests.ledger.governance.voting import GAS, TERMS, editions
from tests.ledger.learning.test_examiners import offer
from tests.ledger.studies import sites
from tests.node.chain_backend import ChainBackend
from tests.node.founders import Founders
from tests.rpc.serving import serving
from tests.rpc.world import (
    ALICE,
    BOB,
    GENESIS,
    TASK,
    VALIDATOR,
    WORKER,
    await_histories,
    keeping_histories,
    make_blocks,
    register_worker,
    settle_audit,
    settle_round,
)
from tests.sdk.test_client import GIFT

ROOM = OfferStorage(ALICE.address, 1000, Amount(1), Amount(10 * AIOS))
FILE = OrderStorage((ZERO_HASH, ZERO_HASH), 5, 1, cid_of(b"map"), 1, Amount(1), Amount(1))
DOCUMENT = describe_interface(METHODS.values())
DESCRIBED = {method["name"]: method for method in DOCUMENT["methods"]}
WITHOUT_PARAMETERS = (
    "chain.genesis",
    "chapter.list",
    "learn.list",
    "model.bases",
    "batch.offers",
    "network.members",
    "node.peers",
    "node.status",
    "rpc.discover",
    "supply.get",
    "supply.history",
    *("worker.list", "worker.totals", "job.history", "model.list"),
)
OWN_TESTS = (
    "job.run",
    "job.quote",
    "job.runs",
    "job.locate",
    "job.results",
    "job.cancel",
    "learn.budget",
    "learn.sites",
    "network.invitations",
    "agent.",
    "study.",
    "gov.",
    "storage.",
    "object.",
    "data.",
    "training.",
    "fairness.",
    "contract.",
)


def validator(described: dict[str, Any]) -> Draft7Validator:
    """With the document's components at hand."""
    return Draft7Validator({**described, "components": DOCUMENT["components"]})


def references(value: Any) -> Iterator[str]:
    if isinstance(value, dict):
        if "$ref" in value:
            yield value["$ref"]
        for item in value.values():
            yield from references(item)
    elif isinstance(value, list):
        for item in value:
            yield from references(item)


def test_document_is_openrpc_and_closed() -> None:
    assert DOCUMENT["openrpc"] == "1.3.2"
    assert {"title", "version"} <= set(DOCUMENT["info"])
    for reference in references(DOCUMENT):
        section, name = reference.removeprefix("#/components/").split("/")
        assert name in DOCUMENT["components"][section], reference
    for described in DOCUMENT["components"]["schemas"].values():
        Draft7Validator.check_schema(described)


def test_every_method_is_described_once() -> None:
    assert [method["name"] for method in DOCUMENT["methods"]] == sorted(METHODS)


@pytest.mark.parametrize("name", sorted(METHODS))
def test_method_is_described_as_it_is_registered(name: str) -> None:
    method, described = METHODS[name], DESCRIBED[name]
    assert described["summary"] == method.summary
    assert described["x-needs-token"] is method.needs_token
    assert described["x-websocket-only"] is method.is_on_socket
    declared = fields(method.parameters)
    assert [each["name"] for each in described["params"]] == [field.name for field in declared]
    for field, parameter in zip(declared, described["params"], strict=True):
        assert parameter["required"] is (field.default is MISSING)
        Draft7Validator.check_schema(parameter["schema"])
        if not parameter["required"]:
            assert validator(parameter["schema"]).is_valid(parameter["schema"]["default"])
    # A parameter that may be left out never stands before one that may not.
    required = [parameter["required"] for parameter in described["params"]]
    assert required == sorted(required, reverse=True)
    expected = (
        {}
        if method.result is JSON
        else Schemas("#/components/schemas/", RULEBOOK.vocabulary).of(method.result)
    )
    assert described["result"]["schema"] == expected


def check(name: str, params: dict[str, Any], answer: Any) -> None:
    """Both what was asked and what was answered are as described."""
    validator(DESCRIBED[name]["result"]["schema"]).validate(answer)
    described = {each["name"]: each["schema"] for each in DESCRIBED[name]["params"]}
    for key, value in params.items():
        validator(described[key]).validate(value)


async def test_the_rewards_of_an_epoch_satisfy_their_schema() -> None:
    async with serving() as served:
        await make_blocks(served.backend, GENESIS.params.epoch_blocks)
        asked = {"epoch": 0}
        check("pash.epoch", asked, (await served.call("pash.epoch", asked))["result"])


OBJECT = {"object": format_cid(cid_of(b"object"))}
OBJECT_QUESTIONS: dict[str, dict[str, Any]] = {
    "object.keep": {**OBJECT, "blobs": [format_cid(cid_of(b"absent"))]},
    "object.list": {},
    "object.release": OBJECT,
}


async def test_answers_about_objects_satisfy_their_schemas() -> None:
    async with serving() as served:
        for name, asked in OBJECT_QUESTIONS.items():
            said = await served.call(name, asked)
            assert "result" in said, f"{name}: {said}"
            answer = said["result"]
            assert answer, f"{name} says nothing that could be wrong"
            check(name, asked, answer)


def blob_questions(cid: str) -> dict[str, dict[str, object]]:
    return {
        "blob.put": {"data": "AA=="},
        "blob.get": {"cid": cid},
        "blob.has": {"cid": cid},
        "blob.retention": {"cids": [cid]},
        "transit.node": {},
        "transit.has": {"cid": cid},
        "transit.offer": {"cid": cid, "size": 1},
    }


async def test_answers_satisfy_their_schemas(tmp_path: Path) -> None:
    async with serving() as served, keeping_histories(served.backend, tmp_path):
        backend = served.backend
        await register_worker(backend, protection=NO_PROTECTION)
        chain_id, params = backend.chain_id, GENESIS.params
        job = SubmitJob(JobKind.EVALUATE, (cid_of(b"x"),), b"", Amount(1), 10)
        actions: tuple[Action, ...] = (GIFT, job, replace(TASK, protection=NO_PROTECTION))
        gift, job_raw, task_raw = (
            sign_action(ALICE, chain_id, params, action, nonce=nonce, expires=Height(50))
            for nonce, action in enumerate(actions)
        )
        submissions = {"tx.submit": gift, "job.submit": job_raw, "learn.submit": task_raw}
        for name, sent in submissions.items():
            asked = {"raw": sent.raw.hex()}
            check(name, asked, (await served.call(name, asked))["result"])
        check("tx.get", {}, (await served.call("tx.get", {"id": gift.id.hex()}))["result"])
        await backend.finalize()
        task = task_raw.id.hex()
        await settle_round(backend, task_raw.id, 0)
        (rows,) = await backend.act((ALICE, offer(ALICE)))
        await backend.act((ALICE, ImportModel("digits", TASK.model, TASK.base, None)))
        peer = PeerView("16Uiu2", "/ip4/127.0.0.1/tcp/4001", None, True, Height(7), Millis(3))

        async def peers() -> tuple[PeerView, ...]:
            return (peer,)

        backend.peers = peers
        cid = (await served.call("blob.put", ["AA=="]))["result"]
        questions: dict[str, dict[str, Any]] = {
            **{name: {} for name in WITHOUT_PARAMETERS},
            "block.get": {"height": 2, "transactions": True, "outcome": True},
            "block.range": {"first": 1},
            "account.get": {"address": format_address(ALICE.address)},
            "account.history": {"address": format_address(ALICE.address)},
            "validator.list": {"height": 1},
            "committee.get": {"epoch": 0, "height": 1},
            "pash.get": {"address": format_address(VALIDATOR.address)},
            "tx.get": {"id": gift.id.hex()},
            "tx.wait": {"id": gift.id.hex(), "timeout_ms": 1},
            "job.get": {"id": job_raw.id.hex()},
            "batch.get": {"id": (await backend.act((ALICE, part_order())))[0].hex()},
            "job.list": {"closed": False},
            "learn.get": {"id": task},
            "learn.round": {"task": task, "round": 0},
            "learn.rounds": {"task": task},
            "learn.offer": {"id": rows.hex()},
            "model.get": {"number": 1},
            "model.find": {"owner": format_address(ALICE.address), "name": "digits"},
            **blob_questions(cid),
        }
        await await_histories(backend)
        for name, asked in questions.items():
            said = await served.call(name, asked)
            assert "result" in said, f"{name}: {said}"
            answer = said["result"]
            assert answer not in (None, [], {}), f"{name} says nothing that could be wrong"
            check(name, asked, answer)
    elsewhere = {
        "pash.epoch",
        "state.proof",
        "state.range",
        "block.proof",
        "subscribe",
        "unsubscribe",
        "oracle.get",  # This chain has no oracle.
    } | {name for name in METHODS if name.startswith(OWN_TESTS)}
    assert {*questions, *submissions} == set(METHODS) - elsewhere


async def test_answers_about_masks_satisfy_their_schemas() -> None:
    async with serving() as served:
        task = (await train_masked(served.backend)).hex()
        rounds = (await served.call("learn.rounds", {"task": task}))["result"]
        for name, asked in {
            "learn.get": {"id": task},
            "learn.rounds": {"task": task},
            "learn.sites": {"id": task},
            "learn.budget": {"worker": rounds[0]["seats"][0]["worker"]},
            "model.get": {"number": 1},
        }.items():
            check(name, asked, (await served.call(name, asked))["result"])


async def test_answers_about_fairness_satisfy_their_schemas() -> None:
    """`fairness.report` has the schema of a verdict's report."""
    async with serving() as served:
        backend = served.backend
        await backend.act((ALICE, STANDARD), (ALICE, MODEL))
        await settle_audit(backend, 1, UNFAIR)
        for name, asked in {
            "fairness.standard": {"number": 1},
            "fairness.standards": {},
            "fairness.verdict": {"model": 1, "standard": 1},
        }.items():
            check(name, asked, (await served.call(name, asked))["result"])


async def test_answers_about_the_dao_satisfy_their_schemas() -> None:
    genesis = replace(GENESIS, chapters=editions())
    async with open_solo(genesis, VALIDATOR) as solo, serving(backend=solo) as served:
        await solo.act((ALICE, STANDARD))
        await solo.act((VALIDATOR, SubmitProposal("title", "", (OPEN,), GAS, ())))
        await make_blocks(solo, TERMS.delay_blocks)
        await solo.act((VALIDATOR, CastVote(1, Support.YES)))
        await make_blocks(solo, TERMS.voting_blocks + TERMS.timelock_blocks)
        tried = schema.to_json(TryChanges((OPEN,)))
        check("gov.try", tried, (await served.call("gov.try", tried))["result"])
        await solo.act((ALICE, ExecuteProposal(1, GAS, ())))
        for name, asked in {
            "gov.try": tried,
            "gov.status": {},
            "gov.proposal": {"number": 1},
            "gov.proposals": {},
            "gov.votes": {"number": 1},
            "gov.power": {"address": format_address(VALIDATOR.address)},
            "gov.channel": {"name": "loans"},
        }.items():
            check(name, asked, (await served.call(name, asked))["result"])


async def test_answers_about_agents_satisfy_their_schemas() -> None:
    async with serving() as served:
        solo, alice = served.backend, format_address(ALICE.address)
        await training.register_worker(solo)
        await training.train_on_chain(solo)
        await solo.act((ALICE, entry(ALICE)))
        await solo.act((ALICE, FundDeposit(1, 1)))
        (id,) = await solo.act((ALICE, disputing(solo.chain.chain_id, ALICE)))
        for name, asked in {
            "agent.get": {"number": 1},
            "agent.find": {"owner": alice, "name": "loans"},
            "agent.list": {},
            "agent.deposit": {"agent": 1, "payer": alice},
            "agent.dispute": {"id": id.hex()},
        }.items():
            check(name, asked, (await served.call(name, asked))["result"])


async def test_answers_about_studies_satisfy_their_schemas() -> None:
    async with serving() as served:
        solo, both = served.backend, (ALICE, WORKER)
        await solo.act((ALICE, DescribeSite((OfferedTable("labs", ("age",)),), True)))
        id = await sites.submit(solo, both)
        await solo.act(*((site, sites.join(id)) for site in both))
        await solo.act(*((site, sites.answer(id, 0, site)) for site in both))
        for name, asked in {
            "study.get": {"id": id.hex()},
            "study.list": {},
            "study.site": {"address": format_address(ALICE.address)},
            "study.tables": {"address": format_address(ALICE.address)},
            "study.steps": {"id": id.hex()},
        }.items():
            check(name, asked, (await served.call(name, asked))["result"])


async def test_answers_about_contracts_satisfy_their_schemas() -> None:
    async with serving() as served:
        (id,) = await served.backend.act((ALICE, deployment(COUNTER)))
        address = format_address(contract_address(id))
        for name, asked in (
            ("contract.get", {"address": address}),
            ("contract.list", {}),
            ("contract.code", {"code": sha256(COUNTER).hex()}),
            ("contract.value", {"address": address, "key": ""}),
            ("contract.simulate", {"contract": address, "method_name": "run"}),
            ("contract.simulate", {"contract": address, "method_name": "other", "height": 1}),
            ("contract.simulate_deploy", {"code": COUNTER.hex()}),
        ):
            check(name, asked, (await served.call(name, asked))["result"])


def test_no_query_has_a_parameter_that_the_client_cannot_pass() -> None:
    names = {field.name for query in RULEBOOK.queries for field in fields(query.parameters)}
    assert not names & {"method", "result", "height"}


async def test_proofs_satisfy_their_schemas(tmp_path: Path) -> None:
    founders = Founders()
    async with founders.open_chain(tmp_path / "chain") as chain:
        await founders.extend(chain)
        async with serving(backend=ChainBackend(chain)) as served:  # type: ignore[arg-type]
            state: dict[str, Any] = {"account": format_address(ALICE.address), "height": 1}
            check("state.proof", state, (await served.call("state.proof", state))["result"])
            part: dict[str, Any] = {"height": 1, "first": "80" * 32, "limit": 3}
            check("state.range", part, (await served.call("state.range", part))["result"])
            check("block.proof", {}, (await served.call("block.proof"))["result"])


async def test_what_sockets_bring_satisfies_its_schemas() -> None:
    async with serving() as served, open_socket(served.url, None) as socket:
        kinds = {"blocks": BlockSummary, "events": EventNotice, "receipts": ReceiptNotice}
        for nonce, (topic, kind) in enumerate(kinds.items()):
            asked = {"topic": topic}
            answer = await socket.call("subscribe", asked)
            check("subscribe", asked, answer)
            gift = sign_action(
                ALICE,
                served.backend.chain_id,
                GENESIS.params,
                GIFT,
                nonce=nonce,
                expires=Height(50),
            )
            await served.backend.submit(gift.raw)
            await served.backend.finalize()
            schemas = Schemas("#/components/schemas/", RULEBOOK.vocabulary)
            described = {**schemas.of(kind), "components": {"schemas": schemas.named}}
            Draft7Validator(described).validate(await socket.next_notice())
            ended = {"subscription": answer}
            check("unsubscribe", ended, await socket.call("unsubscribe", ended))


@pytest.mark.parametrize(
    ("name", "parameter", "wrong", "code"),
    [
        ("account.get", "address", "aios2qqqq", "address_malformed"),
        ("account.get", "address", 7, "params_invalid"),
        ("tx.get", "id", "00" * 31, "params_invalid"),
        ("tx.get", "id", "AA" * 32, "params_invalid"),
        ("tx.wait", "timeout_ms", 1_000_000, "params_invalid"),
        ("block.get", "height", -1, "params_invalid"),
        ("block.range", "count", 0, "params_invalid"),
        ("job.list", "limit", 101, "params_invalid"),
        ("learn.list", "after", "xyz", "params_invalid"),
        ("blob.has", "cid", "Qm", "cid_malformed"),
    ],
)
def test_schemas_refuse_what_the_node_refuses(
    name: str, parameter: str, wrong: Any, code: str
) -> None:
    described = {each["name"]: each["schema"] for each in DESCRIBED[name]["params"]}
    assert not validator(described[parameter]).is_valid(wrong)
    others = {"tx.wait": {"id": "00" * 32}, "block.range": {"first": 1}}.get(name, {})
    with pytest.raises(Invalid, match=code):
        read_parameters(METHODS[name].parameters, {**others, parameter: wrong})


def test_unions_are_told_apart_by_their_type() -> None:
    schemas = Schemas("#/components/schemas/", RULEBOOK.vocabulary)
    described = {**schemas.of(Action), "components": {"schemas": schemas.named}}
    union = Draft7Validator(described)
    gift = {"type": "Transfer", "recipient": format_address(BOB.address), "amount": "5"}
    union.validate(gift)
    for wrong in ({**gift, "type": "Nothing"}, {**gift, "amount": 5}, {**gift, "more": 1}):
        assert not union.is_valid(wrong)


def test_two_types_of_one_name_are_noticed() -> None:
    @dataclass(frozen=True, slots=True)
    class NodeStatusTwin:
        height: int

    NodeStatusTwin.__name__ = "NodeStatus"
    schemas = Schemas("#/", RULEBOOK.vocabulary)
    schemas.of(NodeStatus)
    with pytest.raises(InvariantBroken):
        schemas.of(NodeStatusTwin)


def test_bounds_narrowed_in_place_win_over_the_name() -> None:
    schemas = Schemas("#/", RULEBOOK.vocabulary)
    narrowed = schemas.of(Annotated[Hash, Size(1, 4)])
    assert narrowed["maxLength"] == 8
    assert schemas.of(Hash) == {"$ref": "#/Hash"}
    assert schemas.of(Amount) == {"$ref": "#/Amount"}
    with pytest.raises(TypeError):
        schemas.of(float)


async def test_the_node_describes_itself() -> None:
    async with serving() as served, Client(served.url) as client:
        assert await client.discover() == DOCUMENT
        assert schema.to_json(await client.status())["network"] == "memory"
