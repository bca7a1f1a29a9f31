"""The pages of studies follow the chain, and prove what they show."""

from dataclasses import replace

import pytest

from compute.sdk.studies import order_study
from p2p_aios.crypto.keys import format_address
from p2p_aios.ledger.studies.queries import GetStudy, get_study
from p2p_aios.solo.chain import open_solo
from p2p_aios.types.sites import DescribeSite, OfferedTable
from p2p_aios.types.studies import LeaveNote, NotePurpose, RoundTerms, StepRole, StudySite
from tests.explorer.proving import proving, verdicts
from tests.explorer.test_agent_pages import COLUMN
from tests.explorer.test_dao_pages import see
from tests.explorer.test_explorer_access import AXE_SCRIPT, check_access
from tests.explorer.test_fairness_pages import READ
from tests.explorer.visiting import needs_chromium, visit
from tests.ledger.studies.sites import OFFER, answer, join, publishing, sign, stop, submit
from tests.ledger.studies.test_rounds import MANY_KINDS
from tests.rpc.world import ALICE, BOB, GENESIS, VALIDATOR, WORKER
from tests.studies.test_quorum_proofs import conduct_with_quorum

pytestmark = [pytest.mark.slow, needs_chromium]
BOTH = ALICE, WORKER
MARKUP = "<img src=x>"
DERIVE = "old = age / 10 >= 6.5", "band = cut(age, c(0, 50, 99))", f"odd = sex == '{MARKUP}'"
DERIVED = "old: (age divided by 10) is at least 6.5", "between 0, 50, 99, each", MARKUP, "All rows"
RULES = '{"cell_min":3,"rows_min":10,"rows_per_parameter":3,"shows_own_figures":false}'


def study_reads(id):
    site = format_address(WORKER.address)
    return [
        ("study.get", {"id": id.hex()}),
        ("study.list", {}),
        ("study.list", {"account": site, "before": 3, "limit": 1}),
        ("study.tables", {"address": site}),
        ("study.site", {"address": site}),
        *(("study.steps", {"id": id.hex(), "first": first}) for first in (0, 1)),
    ]


async def test_a_study_is_followed_found_and_proven(tmp_path):
    async with open_solo(GENESIS, VALIDATOR) as solo:
        await solo.act((WORKER, DescribeSite((OfferedTable("labs", (MARKUP,)),), True)))
        expired = await submit(solo, BOTH, blocks=2, settings="12345")
        await solo.act(*((site, join(expired)) for site in BOTH))
        stopped = await submit(solo, BOTH, cohort=order_study("describe", derive=DERIVE).cohort)
        (stopping,) = await solo.act((WORKER, replace(stop(stopped), reason=b"\x12\x34")))
        named = StudySite(ALICE.address, "cleveland"), StudySite(WORKER.address, MARKUP)
        id = await submit(solo, BOTH, sites=named, settings="{" + MARKUP, cohort="x" * 300)
        async with proving(tmp_path, solo) as browser:

            async def act(site, action, states):
                await solo.act((site, action))
                await browser.until(f"{COLUMN.format('State')}.join(' ') === '{states}'")

            await visit(browser, f"account/{format_address(WORKER.address)}")
            await see(browser, "Table labs", MARKUP, "Last seen")
            await visit(browser, f"study/{stopped.hex()}")
            await see(browser, *DERIVED)
            await visit(browser, f"study/{id.hex()}")
            await see(browser, "waiting for 2 sites", "Deadline", MARKUP)
            await act(ALICE, join(id, RULES), "Agreed Awaited")
            await solo.act((WORKER, join(id, MARKUP)))
            for step in range(2):
                await solo.act(*((site, answer(id, step, site)) for site in BOTH))
            study = (await solo.read(get_study, GetStudy(id))).record
            stated = publishing(id).statement.commitment
            signed = [replace(sign(solo.chain_id, study, site), statement=stated) for site in BOTH]
            await act(ALICE, signed[0], "Signed Awaited")
            reads = study_reads(id) + study_reads(stopped)
            assert await verdicts(browser, READ, reads) == [{"value": "proven"}] * len(reads)
            await browser.run(AXE_SCRIPT.read_text())
            await browser.show(390)
            await check_access(browser, 390)
            await solo.act((WORKER, signed[1]))
            await see(browser, "the submitter may publish it")
            (published,) = await solo.act((ALICE, publishing(id)))
            await see(browser, "Published as heart@1")
            reads = [reads[0], ("model.get", {"number": 1}), ("model.list", {})]
            assert await verdicts(browser, READ, reads) == [{"value": "proven"}] * len(reads)
            for path, texts in {
                "models": ("Stated by the sites",),
                "model/1": ("not checked by validators", "0.9000", "ε = 1", "Study"),
                f"transaction/{published.hex()}": ("heart",),
                "studies": ("Done", "Stopped", "Expired"),
                f"study/{id.hex()}": ("paid to the sites", "cell_min: 3, rows_min: 10"),
                f"study/{stopped.hex()}": ("does not allow this study", "Not agreed", "returned"),
                f"study/{expired.hex()}": ("no result at its deadline", "No answer"),
                f"search/{id.hex()}": ("Study", "Transaction"),
                f"transaction/{expired.hex()}": ("A study was submitted", "12345"),
                f"transaction/{stopping.hex()}": ("encrypted to the submitter",),
            }.items():
                await visit(browser, path)
                await see(browser, *texts)
                assert not await browser.run("!!document.querySelector('main img')")

            read = solo.read

            async def blame(query, *arguments, **options):
                truth = await read(query, *arguments, **options)
                return replace(truth, awaited=(ALICE.address,)) if query is get_study else truth

            solo.read = blame
            await visit(browser, f"study/{id.hex()}")
            await see(browser, "Do not trust this node")
            assert browser.complaints == []


async def test_an_absent_site_is_not_shown_as_a_signer_and_is_awaited_once_it_is_back(tmp_path):
    async with open_solo(GENESIS, VALIDATOR) as solo:
        done = await conduct_with_quorum(solo, 260)
        sites = ALICE, BOB, WORKER
        id = await submit(solo, sites, steps_max=9, blocks=999, rounds=RoundTerms(1, 2, 1))
        await solo.act(*((site, join(id)) for site in sites))
        first = [(site, replace(answer(id, 0, site), role=StepRole.MAY_LAPSE)) for site in BOTH]
        await solo.act(*first)
        await solo.act((ALICE, LeaveNote(id, 0, NotePurpose.STATE)))
        await solo.act((ALICE, replace(answer(id, 1, ALICE), role=StepRole.ROLL_CALL)))
        async with proving(tmp_path, solo) as browser:

            async def check(id, states):
                await visit(browser, f"study/{id.hex()}")
                await browser.until(f"{COLUMN.format('State')}.join(' ') === '{states}'")
                reads = [study_reads(id)[n] for n in (0, 1, -1)]
                assert await verdicts(browser, READ, reads) == [{"value": "proven"}] * len(reads)

            await check(done, "Absent Signed Signed")
            await see(browser, "2 of 3 sites have signed", "from step 128 on", "Quorum")
            await check(id, "Answered Absent Awaited")
            (noted,) = await solo.act((BOB, LeaveNote(id, 1, NotePurpose.RETURNED)))
            await check(id, "Answered Awaited Awaited")
            # These have each action and event with a later tag.
            await solo.act((BOB, replace(OFFER, kinds=MANY_KINDS)))
            tip = (await solo.status()).height
            blocks = [("block.get", {"height": n}) for n in range(tip - 10, tip + 1)]
            assert await verdicts(browser, READ, blocks) == [{"value": "proven"}] * len(blocks)
            await visit(browser, f"transaction/{noted.hex()}")
            await see(browser, "Leave note")
            assert browser.complaints == []
