"""The pages of agents and disputes, and how their transactions read."""

from dataclasses import replace

import pytest

from p2p_aios.codec import schema
from p2p_aios.crypto.keys import format_address
from p2p_aios.solo.chain import open_solo
from p2p_aios.types import agents
from p2p_aios.units import AIOS, Amount
from tests.explorer.answering import AGENT, LISTING, claim_of, signed, slash
from tests.explorer.auditing import train_fairly
from tests.explorer.governing import QUICK
from tests.explorer.proving import proving, verdicts
from tests.explorer.test_dao_pages import see
from tests.explorer.test_explorer_access import AXE_SCRIPT, check_access
from tests.explorer.test_fairness_pages import READ
from tests.explorer.visiting import needs_chromium, visit
from tests.rpc.world import (
    ALICE,
    VALIDATOR,
    WORKER,
    await_histories,
    keeping_histories,
    make_blocks,
)

pytestmark = [pytest.mark.slow, needs_chromium]
OWNER, PAYER = format_address(WORKER.address), format_address(ALICE.address)
PERIOD = agents.PERIOD_BLOCKS_MIN
BRIEF = replace(
    QUICK,
    chapters=tuple(
        replace(each, parameters=schema.encode(agents.AgentParameters(PERIOD, PERIOD)))
        if each.chapter == "agents"
        else each
        for each in QUICK.chapters
    ),
)
COLUMN = "[...document.querySelectorAll('td[data-title={}]')].map((each) => each.innerText)"


def agent_reads(dispute):
    return [
        *(("agent.get", {"number": number}) for number in (1, 2, 3, 4)),
        ("agent.find", {"owner": OWNER, "name": AGENT.name}),
        ("agent.list", {}),
        ("agent.list", {"before": 4, "limit": 2}),
        ("agent.deposit", {"agent": 2, "payer": PAYER}),
        ("agent.dispute", {"id": dispute.hex()}),
    ]


async def make_agents(solo):
    """Agent 1 is slashed, 2 retired, 3 dead and 4 alive. Returns a lost and an open dispute."""
    await train_fairly(solo, rounds=3)
    await solo.act((WORKER, AGENT))
    lost = await slash(solo, 1)
    await solo.act(*((WORKER, replace(AGENT, name=name)) for name in ("old", "idle", AGENT.name)))
    await solo.act((ALICE, agents.FundDeposit(2, Amount(AIOS))))
    await solo.act((ALICE, agents.CloseDeposit(2)))
    signature = ALICE.sign_digest(agents.voucher_digest(solo.chain_id, 2, AGENT.price))
    voucher = agents.Voucher(2, AGENT.price, ALICE.public_key, signature)
    await solo.act((WORKER, agents.CollectVoucher(voucher)), (WORKER, agents.RetireAgent(2)))
    await make_blocks(solo, PERIOD)
    await solo.act((WORKER, agents.WithdrawAgentBond(2)), (WORKER, agents.RenewAgent(4, LISTING)))
    await solo.act((ALICE, agents.WithdrawDeposit(2)))
    (pending,) = await solo.act((ALICE, signed(solo, await claim_of(solo, 4)).dispute))
    return lost, pending


async def test_agents_are_shown_found_and_proven(tmp_path):
    async with open_solo(BRIEF, VALIDATOR) as solo, keeping_histories(solo, tmp_path / "index"):
        lost, pending = await make_agents(solo)
        await await_histories(solo)
        async with proving(tmp_path / "browser", solo) as browser:
            reads = agent_reads(lost)
            assert await verdicts(browser, READ, reads) == [{"value": "proven"}] * len(reads)
            await browser.show(1280)
            await visit(browser, "agents")
            await see(browser, "advisor (4)", "Model 1")
            states = await browser.run(COLUMN.format("Status"))
            assert states == ["Alive", "Dead", "Retired", "Slashed"]
            assert await browser.run(COLUMN.format("Endpoint")) == [LISTING.endpoint] * 4
            await browser.run(AXE_SCRIPT.read_text())
            for width in (1090, 1280):
                await browser.show(width)
                await check_access(browser, width)
            for path, texts in {
                "agent/1": ("signed a false answer", "10 AIOS were lost", lost.hex()[:8]),
                "agent/2": ("10 AIOS came back",),
                "agent/3": ("It can come back",),
                "search/agent 4": ("Renewed until", "aios agent deposit 4", "model 1 (task-"),
                "search/idle": ("Agent number 3",),
                "search/advisor": ("Agent 1, advisor", "Agent 4, advisor"),
                f"search/{OWNER}%2Fadvisor": ("Agent number 4",),
                f"search/{lost.hex()}": ("Dispute", "Transaction"),
                f"dispute/{lost.hex()}": ("The answer was false", "1 sealed, 1 published"),
                f"dispute/{pending.hex()}": ("calculate the answer again",),
                f"transaction/{lost.hex()}": ('"age":39', "0.6", "Validators repeat an answer"),
                f"account/{PAYER}": ("The dispute of an answer has ended", "Withdraw deposit"),
            }.items():
                await visit(browser, path)
                await see(browser, *texts)
                assert not await browser.run("!!document.querySelector('main :is(img, [href^=h])')")

            read = solo.read

            async def revive(query, *arguments, **options):
                truth = await read(query, *arguments, **options)
                if query.name != "agent.get":
                    return truth
                return replace(truth, status=type(truth.status).ALIVE)

            solo.read = revive
            await visit(browser, "agent/1")
            await see(browser, "Do not trust this node", "proven is slashed")
            assert browser.complaints == []


async def test_a_chain_without_agents_and_studies_says_so(tmp_path):
    others = tuple(each for each in QUICK.chapters if each.chapter not in ("agents", "studies"))
    async with open_solo(replace(QUICK, chapters=others), VALIDATOR) as solo:
        await solo.finalize()
        async with proving(tmp_path, solo) as browser:
            await visit(browser, "agents")
            await see(browser, "This chain has no agents")
            await visit(browser, "studies")
            await see(browser, "This chain has no studies")
            await visit(browser, "")
            await see(browser, "No worker has joined yet")
            assert await browser.run("document.querySelector('[role=alert]')") is None
            assert browser.complaints == []
