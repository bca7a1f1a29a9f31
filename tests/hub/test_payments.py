"""Paid calls: x402's envelope, and that neither side loses more than one call."""

from dataclasses import replace

import httpx
import mcp
import pytest
import trio
from x402.http import utils as x402
from x402.schemas import PaymentPayload

from compute.hub.agents import CallPayment
from compute.hub.cashier import Cashier
from compute.hub.server import HubSettings, serve_hub
from compute.sdk.agents import HubClient, open_purse
from compute.sdk.vouchers import decode_header, encode_header
from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.ledger.agents.queries import GetDeposit, get_deposit
from p2p_aios.types.agents import CloseDeposit, FundDeposit
from p2p_aios.types.answers import Skill
from p2p_aios.units import AIOS, ZERO_HASH
from tests.hub.chain import eventually
from tests.hub.serving import ROW, open_hub
from tests.ledger.agents.entries import collection
from tests.rpc.world import BOB, WORKER

PRICE, CALLS = AIOS // 100, 8


@pytest.fixture
async def purse(chain, tmp_path):
    await chain.register(price=PRICE)
    await chain.solo.act((WORKER, FundDeposit(1, CALLS * PRICE)))
    return await open_purse(chain.client, WORKER, 1, tmp_path)


async def collected(chain):
    return (await chain.client.read(get_deposit, GetDeposit(1, WORKER.address))).collected


def paying(chain_id, total, payer=WORKER, agent=1):
    voucher = schema.to_json(collection(chain_id, payer, total, agent).voucher)
    return {"payment-signature": encode_header({"x402Version": 2, "payload": voucher})}


async def post(url, headers, path="/agents/plans", body=None):
    async with httpx.AsyncClient(trust_env=False, timeout=60) as http:
        return await http.post(url + path, json=body or {"arguments": ROW}, headers=headers)


async def test_the_envelope_is_that_of_x402(chain, purse, tmp_path):
    chat = "/v1/responses", {"model": "plans", "input": '{"age":1,"town":null,"joined":null}'}
    async with open_hub([await chain.agent()], chain.client, tmp_path) as url:
        refused = await post(url, {}, *chat)
        (accepted,) = x402.decode_payment_required_header(
            refused.headers["payment-required"]
        ).accepts
        assert (refused.status_code, accepted.amount) == (402, str(PRICE))
        async with purse.paying() as payment:
            header = x402.encode_payment_signature_header(PaymentPayload(**payment))
            assert PaymentPayload(**payment).accepted == accepted
            paid = await post(url, {"payment-signature": header}, *chat)
        settled = x402.decode_payment_response_header(paid.headers["payment-response"])
        assert (settled.success, len(settled.transaction)) == (True, 64)
        async with mcp.Client(f"{url}/mcp") as client, purse.paying() as payment:
            assert not (await client.list_tools()).tools[0].annotations.read_only_hint
            unpaid = await client.call_tool("plans", ROW)
            assert unpaid.is_error
            assert unpaid.structured_content["accepts"] == [payment["accepted"]]
            result = await client.call_tool("plans", ROW, meta={"x402/payment": payment})
            assert result.meta["x402/payment-response"]["amount"] == str(PRICE)
    assert await collected(chain) == 2 * PRICE


async def test_each_answer_is_paid_once_also_after_a_restart(chain, purse, tmp_path):
    id, statuses = purse.chain, []

    async def replay():
        statuses.append((await post(url, paying(id, 3 * PRICE))).status_code)

    async with open_hub([await chain.agent()], chain.client, tmp_path) as url:
        for headers in (
            {"payment-signature": "?"},
            paying(id, PRICE - 1),
            paying(id, PRICE, BOB),
            paying(id, PRICE, agent=2),
            paying(ZERO_HASH, PRICE),
            paying(id, (CALLS + 1) * PRICE),
        ):
            assert (await post(url, headers)).status_code == 402
        unfit = await post(url, paying(id, PRICE), body={"arguments": ROW | {"age": "x"}})
        assert unfit.status_code == 400
        async with trio.open_nursery() as nursery:
            for _ in range(6):
                nursery.start_soon(replay)
        assert sorted(statuses) == [200] * 3 + [402] * 3
        with pytest.raises(Invalid, match="agent_served"):
            await serve_hub([await chain.agent()], HubSettings(port=0), chain.client, tmp_path)
        assert await collected(chain) == 0
    async with open_hub([await chain.agent()], chain.client, tmp_path) as url:
        assert (await post(url, paying(id, 3 * PRICE))).status_code == 402
        assert (await post(url, paying(id, 4 * PRICE))).status_code == 200


async def test_a_collected_voucher_does_not_reach_the_credit_of_a_failed_call(
    chain, purse, tmp_path
):
    agent, unfit = await chain.agent(), {"arguments": ROW | {"age": "x"}}
    first, second, third, fourth = (paying(purse.chain, n * PRICE) for n in range(1, 5))
    async with open_hub([agent], chain.client, tmp_path) as url:
        assert (await post(url, first)).status_code == 200
        await agent.cashier.collect(agent.key, is_last=True)
        assert (await post(url, second, body=unfit)).status_code == 400
        required = decode_header((await post(url, first)).headers["payment-required"])
        assert purse.find_spent(required) == PRICE
        assert set(required["extensions"]["aios-voucher"]) == {"info", "schema"}
        for overtaking in (second, fourth, third):
            assert (await post(url, overtaking)).status_code == 200


async def test_what_one_price_buys_and_that_refusals_are_free(chain, purse, models, tmp_path):
    def selecting(rule):
        form = {"type": "json_schema", "schema": {"properties": {"probability": rule}}}
        return {"input": "a", "text": {"format": form}}

    async def ask(path, body):
        return await post(url, paying(purse.chain, PRICE), f"/v1/{path}", body | {"model": "plans"})

    agent = replace(await chain.agent(), served=replace(models["intents"]))
    agent.cashier = Cashier(chain.client, purse.chain, agent.entry, tmp_path)
    async with open_hub([agent]) as url:
        for path, body, why in (
            ("embeddings", {"input": ["a"] * 257}, "1 to 256"),
            ("completions", {"prompt": ["a", "b"]}, "one prompt"),
            ("responses", selecting({"minimum": 0}), "takes no `minimum`"),
            ("responses", selecting({"type": "string"}), "does not fit"),
        ):
            refused = await ask(path, body)
            assert why in refused.json()["error"]["message"]
        async with HubClient(url) as hub:
            with pytest.raises(Invalid, match="receipt_not_kept"):
                await hub.fetch_receipt(refused.headers["x-request-id"])
        for status in (200, 402):
            assert (await ask("responses", selecting({"type": "number"}))).status_code == status


async def test_a_caller_signs_for_no_second_call_without_an_answer(chain, purse, tmp_path):
    async with (
        open_hub([await chain.agent()], chain.client, tmp_path) as url,
        HubClient(url) as hub,
    ):
        with pytest.raises(Invalid, match="payment_required"):
            await hub.ask("plans", arguments=ROW)
        async with trio.open_nursery() as nursery:
            for _ in range(3):
                nursery.start_soon(lambda: hub.ask("plans", arguments=ROW, purse=purse))
        with trio.CancelScope() as lost:
            async with purse.paying() as payment:
                await post(url, {"payment-signature": encode_header(payment)})
                lost.cancel()
                await trio.lowlevel.checkpoint()
        for _ in range(3):
            with pytest.raises(Invalid, match=r"payment_unanswered.* 0\.01 AIOS"):
                await hub.ask("plans", arguments=ROW, purse=purse)
        await hub.ask("plans", arguments=ROW, purse=purse, writes_off=True)
        for _ in range(CALLS - 5):
            await hub.ask("plans", arguments=ROW, purse=purse)
        with pytest.raises(Invalid, match="deposit is used up"):
            await hub.ask("plans", arguments=ROW, purse=purse)
    assert await collected(chain) == CALLS * PRICE


async def test_one_unfit_question_does_not_make_the_others_free(chain, purse, tmp_path):
    agent = await chain.agent()
    async with open_hub([agent], chain.client, tmp_path):
        for code in ("question_malformed", "payment_required"):
            with pytest.raises(Invalid, match=code):
                async with purse.paying() as payload:
                    await agent.ask(Skill.DECIDE, [ROW, ROW | {"age": "x"}], CallPayment(payload))


async def test_a_closing_deposit_is_collected_and_pays_no_more(chain, purse, tmp_path):
    async def is_collected():
        return await collected(chain) == PRICE

    async with (
        open_hub([await chain.agent()], chain.client, tmp_path) as url,
        HubClient(url) as hub,
    ):
        await hub.ask("plans", arguments=ROW, purse=purse)
        await chain.solo.act((WORKER, CloseDeposit(1)))
        await eventually(is_collected)
        with pytest.raises(Invalid, match="closing"):
            await hub.ask("plans", arguments=ROW, purse=purse)
        await chain.solo.act((WORKER, FundDeposit(1, 1)))
        await hub.ask("plans", arguments=ROW, purse=purse)
