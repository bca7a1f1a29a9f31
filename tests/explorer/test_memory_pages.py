"""Pages about stored files and datasets."""

from pathlib import Path

import pytest

from p2p_aios.crypto.keys import format_address
from p2p_aios.explorer.files import explorer_routes
from p2p_aios.units import Hash
from tests.explorer.memory import TERMS, confirm, publish, register_family, store_file, use
from tests.explorer.visiting import browsing, needs_chromium, visit
from tests.rpc.serving import serving
from tests.rpc.world import ALICE, open_world

pytestmark = [pytest.mark.slow, needs_chromium]
TEXT = "document.querySelector('main').innerText"
COLUMNS = "[...document.querySelectorAll('.figure .columns i')].map((each) => each.className)"
NAMES = "[...document.querySelectorAll('td[data-title=Dataset] a')].map((each) => each.innerText)"
TRAP = '{"toString": 1, "valueOf": 1}'
"""An object of which JavaScript can make neither a text nor a number."""
STRANGE = [
    document.replace("TRAP", TRAP)
    for document in (
        "[]",
        "null",
        "no JSON",
        '{"name": TRAP, "description": 7, "aios:card": {"a": 1}}',
        '{"aios:card": [3, {"table": TRAP, "rows": TRAP, "columns": [null, {"name": TRAP}],'
        '"balances": [{}, {"column": [], "counts": [{"value": TRAP, "rows": -1}], "hidden": 9}]}]}',
    )
]
BOXES = """[...document.querySelectorAll('.lineage a')].map((each) => {
    const [box, name] = [each.querySelector('rect'), each.querySelector('text')];
    return [name.textContent, +box.getAttribute('x'), +box.getAttribute('y')];
})"""


def link_to(page: str, id: Hash) -> str:
    return f"document.querySelector('main :is(td, dd) a[href=\"#/{page}/{id.hex()}\"]')"


async def test_a_file_shows_who_has_its_columns_and_follows_them(tmp_path: Path) -> None:
    async with open_world() as solo, browsing(tmp_path) as browser:
        deal = await store_file(solo)
        async with serving(backend=solo, routes=explorer_routes()) as served:
            await browser.send("Page.navigate", url=served.url)
            await browser.until("document.querySelector('.live.on')")
            # The order has the same id as the file.
            await visit(browser, f"search/{deal.hex()}")
            assert await browser.run(f"{TEXT}.includes('Stored file')")
            assert await visit(browser, f"file/{deal.hex()}") == "Stored file"
            assert await browser.run(COLUMNS) == ["stored", "fetching", "missing"]
            assert "1 more needed" in await browser.run(TEXT)
            await confirm(solo, 1)
            await browser.until(f"{COLUMNS}[1] === 'stored'")
            assert "None can be lost" in await browser.run(TEXT)
            await visit(browser, "storage")
            await browser.until("document.querySelectorAll('.columns').length === 1")
            await visit(browser, f"provider/{format_address(ALICE.address)}")
            await browser.until(link_to("file", deal))
            await visit(browser, f"transaction/{deal.hex()}")
            assert "A file is to be stored" in await browser.run(TEXT)
            assert browser.complaints == []


LONG_MOMENT = """
    const [now, send, began] = [Date.now, WebSocket.prototype.send, Date.now()];
    Date.now = () => began;
    WebSocket.prototype.send = function (text) {
        if (window.isConfirmed && text.includes('"storage.deal"')) Date.now = now;
        send.call(this, text);
    };
"""
"""The first read after a block still gets the header that the page has proven before it."""


async def test_the_last_block_is_shown_although_no_other_follows(tmp_path: Path) -> None:
    async with open_world() as solo, browsing(tmp_path) as browser:
        deal = await store_file(solo)
        async with serving(backend=solo, routes=explorer_routes()) as served:
            await browser.send("Page.enable")
            await browser.send("Page.addScriptToEvaluateOnNewDocument", source=LONG_MOMENT)
            await browser.send("Page.navigate", url=f"{served.url}/#/file/{deal.hex()}")
            await browser.until("document.querySelector('main .mark.proven')")
            await confirm(solo, 1)
            await browser.run("window.isConfirmed = true")
            await browser.until(f"{COLUMNS}[1] === 'stored'")


async def test_a_dataset_shows_its_terms_its_card_and_where_it_comes_from(tmp_path: Path) -> None:
    async with open_world() as solo, browsing(tmp_path) as browser:
        made = await register_family(solo)
        task = await use(solo, made["study 2"])
        async with serving(backend=solo, routes=explorer_routes()) as served:
            await browser.send("Page.navigate", url=served.url)
            await browser.until("document.querySelector('.live.on')")
            await visit(browser, "data")
            await browser.until(f"{NAMES}.join() === '{','.join([*made][::-1])}'")
            assert await visit(browser, f"dataset/{made['study 2'].hex()}") == "study 2"
            text = await browser.run(TEXT)
            assert len(TERMS.codes) == 2
            assert "research about health" in text
            assert "Nobody may use it commercially" in text
            assert "77.8 %" in text, "700 of 900 are healthy"
            assert "rare or missing" in text
            await browser.until(f"{BOXES}.every(([name]) => name)")
            boxes = {name: (x, y) for name, x, y in await browser.run(BOXES)}
            # The newer survey is no part of the history.
            assert boxes.keys() == made.keys() - {"survey 2"}
            assert len({*boxes.values()}) == 4
            columns = {name: x for name, (x, _) in boxes.items()}
            assert columns["clinic"] == columns["survey"] < columns["study"] < columns["study 2"]
            assert await browser.run("document.querySelectorAll('.lineage .version').length") == 1
            assert await browser.run("document.querySelectorAll('.lineage path').length") == 4
            await browser.run(f"{link_to('task', task)}.click()")
            await browser.until(f"{link_to('dataset', made['study 2'])}?.innerText === 'study 2'")
            assert browser.complaints == []


async def test_strange_documents_do_not_break_the_pages(tmp_path: Path) -> None:
    async with open_world() as solo, browsing(tmp_path) as browser:
        made = [await publish(solo, ALICE, document.encode()) for document in STRANGE]
        async with serving(backend=solo, routes=explorer_routes()) as served:
            await browser.send("Page.navigate", url=served.url)
            await browser.until("document.querySelector('.live.on')")
            for dataset in made:
                assert await visit(browser, f"dataset/{dataset.hex()}") == "Without a name"
            await visit(browser, "data")
            await browser.until(f"{NAMES}.join() === Array(5).fill('Without a name').join()")
            assert browser.complaints == []
