"""A registered agent renews its entry and follows the DAO, and its receipts are checked."""

from dataclasses import replace
from unittest.mock import AsyncMock, Mock, patch

import pytest
import trio

from compute.answers.receipts import sign_claim
from compute.answers.skills import canonical
from compute.hub.following import AgentFollower
from compute.sdk.agents import HubClient, quote_dispute, recompute_answer, verify_answer
from compute.sdk.models import export_model
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.agents.queries import AgentStatus
from p2p_aios.ledger.learning.models import GetModel, get_model
from p2p_aios.node.archivist import Archivist
from p2p_aios.sdk import Client
from p2p_aios.storage.blobs import BlobStore
from p2p_aios.storage.retention import RetentionPeriods
from p2p_aios.types.agents import RetireAgent, WithdrawAgentBond
from p2p_aios.types.model_records import ImportModel
from p2p_aios.types.proposals import RollBackModel
from p2p_aios.units import AIOS, ZERO_HASH
from tests.explorer.auditing import audit
from tests.hub.chain import PERIOD, eventually
from tests.hub.serving import ROW, open_hub
from tests.ledger.fairness.test_standards import FAIR, STANDARD
from tests.ledger.governance.test_changes import OPEN, promote
from tests.rpc.world import ALICE, BOB, make_blocks


async def verify(chain, receipt, checkpoint=None):
    trusted = checkpoint or await chain.client.checkpoint()
    async with Client(chain.url, checked=trusted) as light:
        return await verify_answer(light, receipt)


def signed_again(receipt, key=ALICE, **changes):
    claim = replace(receipt.claim, **changes)
    return replace(receipt, signed=sign_claim(key, receipt.signed.chain, claim), envelope=None)


async def promote_first_of_two(chain):
    first = await chain.solo.read(get_model, GetModel(1))
    await chain.solo.act((ALICE, ImportModel("plans", first.model, first.last, first.features)))
    await chain.solo.act((ALICE, STANDARD))
    for number in (1, 2):
        await audit(chain.solo, number, 1, FAIR)
    await chain.enact(OPEN, promote(1))


async def test_it_is_alive_while_it_is_served_and_stops_when_it_retires(chain):
    agent = await chain.register()

    async def is_renewed():
        view = await chain.view()
        is_here = view.record.spec.listing.endpoint == url
        return is_here and view.record.alive_until > view.height + PERIOD // 2

    async def has_ended():
        return agent.entry.has_ended

    await make_blocks(chain.solo, PERIOD + 1)
    assert (await chain.view()).status is AgentStatus.DEAD
    async with open_hub([agent], chain.client) as url, HubClient(url) as hub:
        for _ in range(2):
            await eventually(is_renewed)
            await make_blocks(chain.solo, PERIOD // 2)
        await eventually(is_renewed)
        await chain.solo.act((ALICE, RetireAgent(1)))
        await eventually(has_ended)
        with pytest.raises(Invalid, match="agent_ended"):
            await hub.ask("plans", arguments=ROW)


@pytest.mark.parametrize("meanwhile", ["nothing", "half of the time", "another model"])
async def test_what_happens_during_a_renewal_counts_for_the_next(chain, meanwhile):
    await promote_first_of_two(chain)
    agent, send = await chain.register("dao/loans", bond=AIOS), chain.client.send_and_wait
    agent.served.batcher = Mock()
    follower = AgentFollower(chain.client, agent, "http://127.0.0.1:1", AsyncMock())

    async def send_slowly(key, action):
        if meanwhile == "another model":
            await chain.enact(promote(2))
            await follower.follow()
        status = await send(key, action)
        await make_blocks(chain.solo, PERIOD // 2 if meanwhile == "half of the time" else 0)
        return status

    with patch.object(chain.client, "send_and_wait", send_slowly):
        await follower.renew()
    until = (await chain.view("loans")).record.alive_until
    await follower.renew()
    assert ((await chain.view("loans")).record.alive_until > until) == (meanwhile != "nothing")


async def test_an_agent_is_called_as_its_folder_so_that_serve_finds_it(chain, tmp_path):
    await export_model(chain.client, 1, folder := tmp_path / "My Plans")
    assert (await chain.register(str(folder))).name == "my-plans"


async def test_it_switches_with_the_dao_and_drops_no_request(chain):
    await promote_first_of_two(chain)
    agent, receipts = await chain.register("dao/loans", bond=AIOS), []

    async def keep_asking():
        while not receipts or receipts[-1].claim.model == 1:
            receipts.append((await hub.ask("loans", arguments=ROW)).receipt)

    async def is_withdrawn():
        return agent.is_withdrawn

    async with open_hub([agent], chain.client) as url, HubClient(url) as hub:
        old, early = agent.served, await chain.client.checkpoint()
        receipts.append((await hub.ask("loans", arguments=ROW)).receipt)
        async with trio.open_nursery() as nursery:
            for _ in range(3):
                nursery.start_soon(keep_asking)
            await chain.enact(promote(2))
        newest = (await hub.ask("loans", arguments=ROW)).receipt
        await chain.enact(RollBackModel("loans"), RollBackModel("loans"))
        await eventually(is_withdrawn)
        with pytest.raises(Unavailable, match="agent_modelless"):
            await hub.ask("loans", arguments=ROW)
    last_old = [receipt for receipt in receipts if receipt.claim.model == 1][-1]
    assert (newest.claim.model, old.batcher.taken) == (2, 0)
    assert newest.output != last_old.output
    for receipt in (last_old, newest):
        checks = await verify(chain, receipt, early)
        assert (checks.differences, checks.notes) == ((), ())
    stale = signed_again(last_old, height=newest.claim.height)
    assert "had to answer with model 2" in (await verify(chain, stale, early)).differences[0]
    for changes, why in (({"model": None}, "names no model"), ({"height": 10**9}, "is only at")):
        assert why in (await verify(chain, signed_again(last_old, **changes))).differences[0]
    await make_blocks(chain.solo, 2 * chain.solo.chain.params.epoch_blocks)
    assert "taken it back" in (await verify(chain, last_old)).differences[0]
    await chain.enact(promote(1), promote(2))
    assert "another one since" in (await verify(chain, last_old)).notes[0]


async def test_every_change_of_a_receipt_is_found(chain):
    agent = await chain.register(bond=AIOS)
    async with open_hub([agent], chain.client) as url, HubClient(url) as hub:
        true = (await hub.ask("plans", arguments=ROW)).receipt
    checks = recompute_answer(await verify(chain, true), true, agent.served.model)
    assert (checks.differences, checks.trace.rounds, checks.record.name) == ((), 3, "plans")
    other, last = true.output | {"decision": "basic"}, agent.served.manifest.last.cid
    for receipt, why in (
        (replace(true, output=other), "the output is not"),
        (replace(true, input=ROW | {"age": 1}), "the input is not"),
        (replace(true, signed=replace(true.signed, signer=BOB.public_key)), "the signature"),
        (replace(true, signed=replace(true.signed, chain=ZERO_HASH)), "another chain"),
        (signed_again(true, BOB), "the signer is not agent 1"),
        (signed_again(true, name="other"), "the signer is not agent 1"),
        (signed_again(true, weights=last), "the weights"),
        (signed_again(true, task=ZERO_HASH), "the weights"),
        (signed_again(true, features=last), "the features"),
        (signed_again(true, height=1), "did not exist"),
        (signed_again(true, is_ai_generated=False), "the mark"),
    ):
        (difference,) = (await verify(chain, receipt)).differences
        assert why in difference
    lie = signed_again(replace(true, output=other), output=sha256(canonical(other)))
    checks = await verify(chain, lie)
    assert checks.differences == ()
    assert "another answer" in recompute_answer(checks, lie, agent.served.model).differences[0]
    assert (await quote_dispute(chain.client, lie))[1] == AIOS
    with pytest.raises(Invalid, match="receipt_forged"):
        await quote_dispute(chain.client, signed_again(lie, BOB))


async def test_nodes_keep_the_weights_for_as_long_as_the_bond(chain, tmp_path):
    record = await chain.solo.read(get_model, GetModel(1))
    await chain.register(bond=AIOS)
    store = BlobStore(tmp_path, blob_bytes_max=1 << 20, periods=RetentionPeriods(8000, 8000))
    archivist = Archivist(chain.solo.chain, store)

    async def live(blocks):
        for _ in range(blocks):
            await chain.solo.finalize()
            archivist.collect(10**9)

    await live(1)
    assert record.features in dict(archivist.missing_models)
    store.put(await chain.client.get_blob(record.best), until=1)
    await chain.solo.act((ALICE, RetireAgent(1)))
    await live(PERIOD + 1)
    assert store.has(record.best)
    await chain.solo.act((ALICE, WithdrawAgentBond(1)))
    await live(20)
    assert not store.has(record.best)
    store.close()
