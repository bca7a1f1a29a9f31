"""An agent that has brought an ONNX model, on its hub's page and in the explorer."""

import json
from dataclasses import replace

import pytest

from compute.answers.api import agent_model
from compute.answers.receipts import parse_receipt
from compute.hub.api import HubAgent
from compute.hub.following import open_served_base
from p2p_aios.solo.chain import open_solo
from p2p_aios.units import ZERO_HASH
from tests.explorer.answering import AGENT, report
from tests.explorer.governing import QUICK
from tests.explorer.proving import proving, verdicts
from tests.explorer.test_dao_pages import see
from tests.explorer.test_fairness_pages import READ
from tests.explorer.test_hub_page import submit
from tests.explorer.test_receipt_page import paste
from tests.explorer.visiting import browsing, needs_chromium, visit
from tests.hub.onnx_files import write_onnx_files
from tests.hub.serving import open_hub
from tests.hub.test_following import signed_again
from tests.rpc.world import VALIDATOR, WORKER

pytestmark = [pytest.mark.slow, needs_chromium]


async def test_a_person_asks_it_and_checks_the_receipt(tmp_path):
    write_onnx_files(tmp_path)
    served, moods = (open_served_base(str(tmp_path / name)) for name in ("claims", "moods"))
    agents = [HubAgent(AGENT.name, WORKER, served), HubAgent("moods", WORKER, moods)]
    async with open_solo(QUICK, VALIDATOR) as solo:
        served.registered_on, brought = solo.chain_id, agent_model(served.model)
        async with open_hub(agents) as url, browsing(tmp_path / "caller") as browser:
            await browser.send("Page.navigate", url=url)
            await submit(browser, "[data-agent=advisor] form", age="3", sums="1, 0.5")
            await submit(browser, "[data-agent=moods] form", text="bad")
            await see(browser, "81.8 %", "[ 4, 3.5 ]", "88.1 %", "--model FILE")
            text = await browser.run("document.querySelector('pre').textContent")
        receipt = signed_again(parse_receipt(json.loads(text)), WORKER, agent=1)
        other = signed_again(receipt, WORKER, base=replace(served.base, id=ZERO_HASH))
        (id,) = await solo.act((WORKER, replace(AGENT, model=None, brought=brought)))
        async with proving(tmp_path / "browser", solo) as browser:
            reads = [("agent.list", {}), ("agent.dispute", {"id": id.hex()})]
            assert await verdicts(browser, READ, reads) == [{"value": "proven"}] * 2
            for path, words in {
                "agents": "Its own (onnx)",
                "agent/1": "count once the validators",
                f"transaction/{id.hex()}": "predict/onnx",
                f"dispute/{id.hex()}": "the bond does not count",
            }.items():
                await visit(browser, path)
                await see(browser, words)
            await report(solo, id, brought.id)
            await see(browser, "so the bond counts")
            await visit(browser, "receipt")
            for own, words in ((receipt, "Outside the chain"), (other, "The receipt is false")):
                await paste(browser, json.dumps(own.to_json()))
                await see(browser, words)
