"""Pages about a masked task with a guarantee, and the ε that the browser calculates."""

import json
from dataclasses import replace

import pytest

from p2p_aios.crypto.keys import format_address
from p2p_aios.explorer.files import explorer_routes
from p2p_aios.types.privacy import COST_ONE, DELTA_ONE, guarantee_of
from p2p_aios.units import FIXED_ONE
from tests.compute.export.masking import KEYS, train_masked
from tests.compute.lesson import find_round
from tests.explorer.test_model_pages import mark_of, read_pages
from tests.explorer.visiting import browsing, needs_chromium
from tests.rpc.serving import serving

pytestmark = [pytest.mark.slow, needs_chromium]
BUDGET_READ = ("learn.budget", {"worker": format_address(min(KEYS))})
PROMISE = "ε = 1.5 (δ = 1e-7)"
COSTS = [(cost, delta) for cost in (10**7, 10**10, 10**12, 10**15) for delta in (1, 10**12, 10**16)]


def hide_spending(solo):
    read = solo.read

    async def lie(query, *arguments):
        truth = await read(query, *arguments)
        return replace(truth, spent=0) if query.name == BUDGET_READ[0] else truth

    solo.read = lie


async def test_masks_and_epsilon_are_shown_and_proven(tmp_path):
    async with serving(routes=explorer_routes()) as served, browsing(tmp_path) as browser:
        id = await train_masked(served.backend)
        task = id.hex()
        worker = format_address(find_round(served.backend, id, 0).seats[0].worker)
        pages = {
            f"task/{task}": (f"in each sum: {PROMISE}", "Masked in 3 groups", "2 of 3"),
            f"round/{task}/0": ("Sum of its group was garbage", "Too few of its group stayed"),
            f"round/{task}/1": ("0 of 3", "publish keys"),
            "model/1": (PROMISE, "Masked in 3 groups", "a parent model or public rows"),
            "models": (PROMISE,),
            f"transaction/{task}": (PROMISE,),
            f"account/{worker}": ("Privacy budget", "ε = 4 (δ = 1e-7)"),
        }
        await read_pages(browser, served.url, pages)
        budget = (BUDGET_READ[0], {"worker": worker})
        for read in (
            budget,
            ("learn.get", {"id": task}),
            ("learn.rounds", {"task": task}),
            ("model.get", {"number": 1}),
            ("tx.get", {"id": task}),
        ):
            mark = await mark_of(browser, read)
            assert (mark["state"], {*mark["except"]} - {"reason", "bond"}) == ("proven", set())

        hide_spending(served.backend)
        assert (await mark_of(browser, budget))["state"] == "wrong"

        asked = [(cost / COST_ONE, delta / DELTA_ONE) for cost, delta in COSTS]
        found = await browser.run(
            "import('/explorer/frame/privacy.js')"
            f".then(({{ epsilonOf }}) => {json.dumps(asked)}.map((each) => epsilonOf(...each)))"
        )
        exact = [guarantee_of(*each).epsilon / FIXED_ONE for each in COSTS]
        assert found == pytest.approx(exact, abs=1e-6)
        assert browser.complaints == []
