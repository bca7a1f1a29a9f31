"""The first page shows workers, jobs and studies, and asks the node for a bounded amount."""

import json
from dataclasses import replace

import pytest

from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import format_address
from p2p_aios.ledger.compute.parts import encode_part, part_of
from p2p_aios.types.compute import ReportWorker
from tests.explorer.proving import proving
from tests.explorer.test_dao_pages import see
from tests.explorer.visiting import needs_chromium, visit
from tests.ledger.compute.test_batch_parts import part_order
from tests.ledger.compute.trainings import ORDER
from tests.ledger.studies.sites import submit
from tests.rpc.test_work_history import NAMED_OFFER, OFFER, finish_part, order_part, run_batch
from tests.rpc.world import ALICE, WORKER, await_histories, keeping_histories, make_blocks

pytestmark = [pytest.mark.slow, needs_chromium]
FIGURES = """Object.fromEntries([...document.querySelectorAll(".figure")].map((each) => (
    [each.querySelector("dt").firstChild.data, each.querySelector("dd").innerText]
)))"""
RECORD = """{
    globalThis.asked = [];
    const send = WebSocket.prototype.send;
    WebSocket.prototype.send = function (text) {
        asked.push(JSON.parse(text));
        send.call(this, text);
    };
}"""


async def texts_of(browser, selector):
    found = f"[...document.querySelectorAll({json.dumps(selector)})]"
    return await browser.run(f"{found}.map((each) => each.innerText)")


async def order_batch(solo, number, **changes):
    """Order the first part of a batch of its own, which WORKER gets."""
    part = part_of(part_order(avoided=(ALICE.address,)))
    arguments = encode_part(replace(part, batch=sha256(b"%d" % number)))
    (id,) = await solo.act((ALICE, part_order(arguments=arguments, **changes)))
    await solo.finalize()
    return id


async def bury_long_work(solo):
    """A batch and a training stay open, and 50 short batches follow them."""
    await solo.act(*((worker, replace(NAMED_OFFER, arithmetic=2)) for worker in (WORKER, ALICE)))
    await order_batch(solo, 0, window_blocks=1000)
    await solo.act((ALICE, replace(ORDER, window_blocks=1000)))
    for number in range(1, 51):
        await finish_part(solo, await order_batch(solo, number))
    await submit(solo, (WORKER, ALICE))
    await await_histories(solo)


async def test_an_empty_network_says_how_to_begin_and_its_charts_have_scales(backend, tmp_path):
    async with keeping_histories(backend, tmp_path / "index"):
        await make_blocks(backend, 3)
        async with proving(tmp_path / "browser", backend) as browser:
            await see(browser, "aios job run", "aios worker join", "There is no study yet")
            await browser.until("document.querySelector('svg.bars')")
            marks = await texts_of(browser, ".scale span")
            assert marks == ["0 ms", "300 ms", "600 ms", "Block 1", "Block 60"]
            assert browser.complaints == []


async def test_long_work_stays_in_sight_after_fifty_jobs(backend, tmp_path):
    async with keeping_histories(backend, tmp_path / "index"):
        await bury_long_work(backend)
        async with proving(tmp_path / "browser", backend) as browser:
            await see(browser, "Chat, 0 of 1 part paid", "Training, 0 of 3 parts", "Joining")
            await see(browser, "Unnamed model", "places taken")
            figures = await browser.run(FIGURES)
            names = ("Workers ready", "Workers busy", "Jobs in progress", "Studies in progress")
            assert [figures[name] for name in names] == ["2", "2", "2", "1"]
            models = await texts_of(browser, "[aria-label='Finished jobs'] [data-title=Model]")
            assert models == ["makers/small"] * 5

            await browser.run(RECORD)
            await browser.until("asked.filter(({ method }) => method === 'batch.get').length > 1")
            asked = await browser.run("asked")
            lists = {
                (call["method"], call["params"].get("limit"), "height" in call["params"])
                for call in asked
                if call["method"] in ("worker.list", "job.history", "study.list")
            }
            # A read at a height would be followed by a proof for each of its records.
            assert lists == {
                ("worker.list", 100, False),
                ("job.history", 25, False),
                ("study.list", 25, False),
            }
            methods = [call["method"] for call in asked]
            assert methods.count("batch.get") <= methods.count("job.history") + 1
            assert browser.complaints == []


async def test_a_node_without_histories_shows_the_open_work_of_its_state(backend, tmp_path):
    await backend.act((WORKER, NAMED_OFFER))
    await order_part(backend, 1)
    await backend.act((ALICE, ORDER))
    async with proving(tmp_path, backend) as browser:
        await see(browser, "Batch, 1 part", "makers/small", "Training, 0 of 3 parts")
        assert (await browser.run(FIGURES))["Jobs in progress"] == "2"
        assert browser.complaints == []


async def test_a_worker_sees_a_paid_batch_as_paid_and_its_own_share(backend, tmp_path):
    async with keeping_histories(backend, tmp_path / "index"):
        await run_batch(backend)
        await backend.act((ALICE, OFFER), (WORKER, ReportWorker(is_running=False)))
        await finish_part(backend, await order_part(backend, 3), worker=ALICE)
        await await_histories(backend)
        async with proving(tmp_path / "browser", backend) as browser:
            await visit(browser, f"worker/{format_address(ALICE.address)}")
            await see(browser, "3 of 3 parts paid", "1 by this worker, 100 rows", "makers/small")
