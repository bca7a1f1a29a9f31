"""The pages of jobs say who reads a confidential part, and follow its check and its disputes."""

import pytest

from p2p_aios.crypto.keys import format_address
from p2p_aios.types.audit import PartFinding
from p2p_aios.types.confidential import DisputePart
from tests.explorer.proving import proving, verdicts
from tests.explorer.test_dao_pages import TEXT, see
from tests.explorer.test_fairness_pages import READ
from tests.explorer.visiting import needs_chromium, visit
from tests.rpc.test_confidential_history import (
    NODE,
    accuse,
    deliver_confidential,
    end_in_every_way,
    offer_confidential,
    report,
)
from tests.rpc.world import ALICE, WORKER, await_histories, keeping_histories

pytestmark = [pytest.mark.slow, needs_chromium]


async def see_pages(browser, pages):
    for page, texts in pages.items():
        await visit(browser, page)
        await see(browser, *texts)
        assert "audit" not in (await browser.run(TEXT)).lower(), page
    assert browser.complaints == []


async def test_each_stage_of_a_part_is_shown_and_proven(backend, tmp_path):
    async def see_proven(*texts):
        await see(browser, *texts)
        reads = [("job.list", {}), ("job.get", {"id": id.hex()}), ("worker.list", {})]
        assert await verdicts(browser, READ, reads) == [{"value": "proven"}] * len(reads)

    await offer_confidential(backend)
    id = await deliver_confidential(backend, 1)
    async with proving(tmp_path, backend) as browser:
        await visit(browser, f"job/{id.hex()}")
        await see_proven("waits for the buyer's check", "Anybody can become a worker", "to 8 rows")
        (demand,) = await backend.act((ALICE, DisputePart(id, None)))
        await see_proven("fetch the encrypted output")
        served = await report(backend, id, PartFinding.RIGHT)
        await see_proven("did not find the output withheld")
        accusation = await accuse(backend, id)
        await see_proven("repeat a row")
        verdict = await report(backend, id, PartFinding.WRONG)
        await see_proven("Refunded: its worker has lost its bond")
        pages = {
            f"transaction/{demand.hex()}": ("shows no row", "fetch the encrypted output"),
            f"transaction/{served.hex()}": ("Its buyer can check it until",),
            f"transaction/{accusation.hex()}": ("encrypted for 1 validator", "read and repeat"),
            f"transaction/{verdict.hex()}": ("came back: its worker has lost its bond",),
        }
        await see_pages(browser, pages)


async def test_a_batch_shows_its_copies_and_the_end_of_each_check(backend, tmp_path):
    async with keeping_histories(backend, tmp_path / "index"):
        ids = await end_in_every_way(backend)
        await accuse(backend, await deliver_confidential(backend, 7))
        await deliver_confidential(backend, 8)
        await await_histories(backend)
        pages = {
            "work": ("400 rows, confidential, with copies",),
            f"worker/{format_address(WORKER.address)}": ("reads their rows", NODE, "Bond lost"),
            f"job/{ids['late'].hex()}": ("time to check ran out",),
            f"batch/{ids['copy'].hex()}": (
                *("2 by the buyer, 5 disputed", "Part 1, copy 2", "Anybody can become a worker"),
                *("Paid by buyer", "Paid at timeout", "row was right", "had no verdict"),
                *("withheld an output", "lost its bond", "Disputed", "Buyer checks"),
            ),
        }
        async with proving(tmp_path / "browser", backend) as browser:
            await see_pages(browser, pages)
