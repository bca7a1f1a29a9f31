"""Pages about the DAO, and whether the browser calculates its answers as the node does."""

import json
from dataclasses import replace

import pytest

from p2p_aios.codec import schema
from p2p_aios.crypto.keys import format_address
from p2p_aios.ledger.governance.lifecycle import ProposalState
from p2p_aios.ledger.governance.queries import ListProposals, TrialRefusal, list_proposals
from p2p_aios.ledger.shares.records import FIRST_UNITS
from p2p_aios.ledger.shares.units import REBASE_EPOCHS, halvings_of
from p2p_aios.solo.chain import open_solo
from p2p_aios.types.governance import Support
from p2p_aios.types.proposals import DAO_ADDRESS
from p2p_aios.units import FIXED_ONE
from tests.explorer.auditing import MARKUP
from tests.explorer.governing import QUICK, govern
from tests.explorer.proving import proving, verdicts
from tests.explorer.test_explorer_access import AXE, AXE_SCRIPT, CUT_OFF, LOW, ask
from tests.explorer.test_fairness_pages import READ, TEXT, lying
from tests.explorer.visiting import needs_chromium, visit
from tests.rpc.world import (
    ALICE,
    BOB,
    GENESIS,
    VALIDATOR,
    WORKER,
    await_histories,
    keeping_histories,
    open_world,
)

pytestmark = [pytest.mark.slow, needs_chromium]
KEYS = (ALICE, BOB, VALIDATOR, WORKER)
ALICES, BOBS, VALIDATORS, WORKERS = (format_address(key.address) for key in KEYS)
DAO_READS = [
    ("gov.status", {}),
    ("gov.proposal", {"number": 1}),
    ("gov.proposals", {}),
    ("gov.proposals", {"before": 3, "limit": 1}),
    ("gov.votes", {"number": 1}),
    ("gov.votes", {"number": 1, "limit": 1}),
    ("gov.votes", {"number": 1, "before": ALICES}),
    ("gov.channel", {"name": "income"}),
    *(("gov.power", {"address": each}) for each in (ALICES, BOBS, VALIDATORS, WORKERS)),
]
LIES = [
    ("gov.status", lambda dao: replace(dao, treasury=dao.treasury + 1)),
    ("gov.status", lambda dao: replace(dao, channels=())),
    ("gov.status", lambda dao: replace(dao, parameters=dao.parameters[::-1])),
    ("gov.status", lambda _: None),
    ("gov.proposal", lambda view: replace(view, state=ProposalState.READY)),
    ("gov.proposal", lambda view: replace(view, ready_until=view.ready_until + 1)),
    ("gov.proposal", lambda view: replace(view, poll=replace(view.poll, no=1))),
    ("gov.proposal", lambda view: replace(view, proposal=replace(view.proposal, effects=()))),
    ("gov.proposal", lambda _: None),
    ("gov.proposals", lambda found: found[1:]),
    ("gov.proposals", lambda found: tuple(replace(each, yes=1) for each in found)),
    ("gov.votes", lambda votes: tuple(replace(each, support=Support.NO) for each in votes)),
    ("gov.votes", lambda _: ()),
    ("gov.channel", lambda channel: replace(channel, promoted=(1,))),
    ("gov.power", lambda view: replace(view, power=view.power + 1)),
    ("gov.power", lambda view: replace(view, delegate=BOB.address)),
]
OWN_POWER = """async ([address, records]) => {
    const { GOVERNANCE_VIEWS } = await import("/explorer/proof/governance.js");
    const state = { tables: proof.shapes.tables, get: async (kind) => records[kind] ?? null };
    return (await GOVERNANCE_VIEWS["gov.power"](state, { address })).own;
}"""


def texts_by_page(made, height):
    return {
        "dao": (
            "dao/income",
            "Promoted\n\nmodel 3 (digits@3)",
            "model 2 (digits@2), then model 1 (digits@1), then no model",
            "standard 1 with parity gap\xa0≤\xa00.25",
            "value.updates\t0.625",
            "AIOS\t0.00005 AIOS",
        ),
        "proposal/1": (
            MARKUP,
            "has taken effect",
            "Extended by",
            "The channel dao/income opens",
            "promotes model 2 (digits@2) in dao/income, in place of model 1",
            "is cancelled",
            f"to {BOBS[:10]}",
            "count 7",
            ". This is its call number 1 there",
            ". It passes standard 1 with",
            f"The treasury pays 1 AIOS to {BOBS}",
            "of yes and abstain: reached",
        ),
        "proposal/2": ("nobody has executed it in time", "What it would have done"),
        "proposal/3": ("no quorum", "not reached", "Nobody has voted"),
        "proposal/5": ("anybody can execute it", "Other effects", "from 0.00005 AIOS to 0.00006"),
        "proposal/7": ("end of its timelock", "rolled back from model 3", "Same effects"),
        "proposal/8": ("has taken it back",),
        "proposal/9": ("A late vote can add 4 blocks", "then has model 2", "gov vote 9"),
        "search/Proposal 10": ("has not begun", f"policy {format_address(made.token)[:10]}"),
        "search/dao%2Fincome": ("digits@3", "it is the model of dao/income"),
        "model/1": ("has replaced it in dao/income",),
        f"account/{VALIDATORS}": ("Voting power\n0 %", f"Delegate\n{ALICES[:10]}"),
        f"account/{BOBS}": ("The treasury has paid",),
        f"search/{format_address(DAO_ADDRESS)}": ("Account of the DAO", "Nobody has a key"),
        f"transaction/{made.submitted.hex()}": ("Channel\nincome", "Value\n0.625", "count 7"),
        f"transaction/{made.voted.hex()}": ("Proposal 1: yes, with", MARKUP, "has extended"),
        f"transaction/{made.executed.hex()}": ("dao/income has model 3", "value.updates is 0.625"),
        f"block/{height}": ("Cast vote on proposal 1",),
    }


async def see(browser, *texts):
    for text in texts:
        await browser.until(f"{TEXT}.includes({json.dumps(text)})")


async def test_the_dao_is_shown(tmp_path, monkeypatch):
    async with open_solo(QUICK, VALIDATOR) as solo, keeping_histories(solo, tmp_path / "index"):
        made = await govern(solo)
        await await_histories(solo)
        pages = texts_by_page(made, (await solo.transaction(made.voted)).height)
        async with proving(tmp_path / "browser", solo) as browser:
            await browser.run(AXE_SCRIPT.read_text())
            await browser.show(390)
            for path, texts in pages.items():
                await visit(browser, path)
                await see(browser, *texts)
                assert not await browser.run("!!document.querySelector('main img, [role=alert]')")
                assert await browser.run("document.documentElement.scrollWidth") <= 390, path
                assert await ask(browser, CUT_OFF) + await ask(browser, LOW) == [], path
                if path in ("dao", "proposal/1"):
                    assert await ask(browser, AXE) == [], path

            await visit(browser, "dao")
            await see(browser, "Older")
            await browser.run("document.querySelector('.turns button:last-child').click()")
            await see(browser, MARKUP)

            refusal = TrialRefusal("gate_refused", MARKUP, None)
            refusing = lying(solo, lambda trial: replace(trial, refusal=refusal), "gov.try")
            monkeypatch.setattr(solo, "read", refusing)
            await visit(browser, "proposal/7")
            await see(browser, f"Would fail {MARKUP} gate_refused")
            await browser.until("document.querySelector('.card:has(.bad) h2 .mark.reported')")
            await browser.until("document.querySelector('.card:has(.worded) h2 .mark.proven')")

            monkeypatch.setattr(solo, "read", lying(solo, dict(LIES)["gov.votes"], "gov.votes"))
            await visit(browser, "proposal/1")
            await see(browser, "Do not trust this node")
            assert browser.complaints == []


async def test_its_answers_are_proven_and_each_lie_is_caught(tmp_path, monkeypatch):
    async with open_solo(QUICK, VALIDATOR) as solo:
        made = await govern(solo)
        found = await solo.read(list_proposals, ListProposals())
        assert {each.state for each in found} == set(ProposalState)
        # Proposal 2 at each height, from before its vote until it has expired.
        first = (await solo.transaction(made.submitted)).height + 1
        life = [("gov.proposal", {"number": 2, "height": first + age}) for age in range(28)]
        async with proving(tmp_path, solo) as browser:
            sent = [("tx.get", {"id": id.hex()}) for id in (made.submitted, made.executed)]
            reads = [*DAO_READS, *life, *sent]
            assert await verdicts(browser, READ, reads) == [{"value": "proven"}] * len(reads)
            for place, (method, lie) in enumerate(LIES):
                monkeypatch.setattr(solo, "read", lying(solo, lie, method))
                asked = next(read for read in DAO_READS if read[0] == method)
                assert await verdicts(browser, READ, [asked]) == [{"value": "wrong"}], place

            total = 1 << 100
            for cursor in (None, *(key.address for key in KEYS)):
                units = replace(FIRST_UNITS, base=REBASE_EPOCHS, cursor=cursor)
                records = {
                    "Dao": {"total": f"{total:x}"},
                    "Contribution": {"influence": "3"},
                    "InfluenceUnits": schema.to_json(units),
                }
                own = (3 << halvings_of(units, WORKER.address)) * FIXED_ONE // total
                assert await verdicts(browser, OWN_POWER, [[WORKERS, records]]) == [{"value": own}]


async def test_a_new_dao_is_proven_with_its_defaults(tmp_path):
    async with open_world() as solo:
        await solo.finalize()
        async with proving(tmp_path, solo) as browser:
            assert await verdicts(browser, READ, DAO_READS[:1]) == [{"value": "proven"}]
            await visit(browser, "dao")
            await see(browser, "Nobody has made a proposal", "has not opened a channel")


async def test_a_chain_without_a_dao_says_so(tmp_path):
    others = tuple(each for each in GENESIS.chapters if each.chapter != "governance")
    async with open_solo(replace(GENESIS, chapters=others), VALIDATOR) as solo:
        await solo.finalize()
        async with proving(tmp_path, solo) as browser:
            assert await verdicts(browser, READ, DAO_READS[:1]) == [{"code": "unknown_dao"}]
            assert await visit(browser, "dao") == "DAO"
            await see(browser, "This chain has no DAO")
            assert browser.complaints == []
