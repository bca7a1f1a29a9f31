"""The page's own proof checks, called in the browser by tests."""

import json
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from p2p_aios.explorer.files import explorer_routes, read_files
from testnet.lab.browser import Browser, find_chromium, open_browser
from tests.rpc.serving import serving

CHROMIUM = find_chromium()
VIEWS = b"".join(
    read_files()[f"proof/{name}.js"].content
    for name in ("views", "governance", "agents", "studies")
)
PROVEN = frozenset(re.findall(r'^  "(\w+\.\w+)":', VIEWS.decode(), re.M))
"""Reads of the state that the page calculates again. It marks all others as reported."""
LOAD = """(async () => {
    const names = ["certificates", "checker", "codec", "light", "shapes", "trie", "trust"];
    const parts = await Promise.all(names.map((name) => import(`/explorer/proof/${name}.js`)));
    const { connection } = await import("/explorer/frame/connection.js");
    const shapes = await (await fetch("/explorer/proof/shapes.json")).json();
    globalThis.proof = Object.assign({}, ...parts);
    proof.shapes = new proof.Shapes(shapes);
    proof.call = (method, params) => connection.call(method, params, { isExact: true });
    proof.verdict = async (check) => {
        try {
            return { value: (await check()) ?? null };
        } catch (fault) {
            return { code: fault.code ?? String(fault) };
        }
    };
})()"""


@asynccontextmanager
async def proving(folder: Path, backend: Any) -> AsyncIterator[Browser]:
    """A browser on the explorer of `backend`, with all of `explorer/proof` in `proof`."""
    assert CHROMIUM is not None
    async with (
        serving(backend=backend, routes=explorer_routes()) as served,
        open_browser(CHROMIUM, folder) as browser,
    ):
        await browser.send("Page.navigate", url=served.url)
        await browser.until("document.querySelector('.live.on')")
        await browser.run(LOAD)
        yield browser


async def verdicts(browser: Browser, check: str, cases: list[Any]) -> list[Any]:
    """Run the function `check` on each case: {value} if it accepts, {code} if it refuses."""
    script = f"""(async () => {{
        const found = [];
        for (const each of {json.dumps(cases)}) {{
            found.push(await proof.verdict(() => ({check})(each)));
        }}
        return found;
    }})()"""
    return list(await browser.run(script))


def training_reads(id):
    named = {"id": id.hex()}
    pages = (("training.parts", named | {"first": first}) for first in (0, 1, 9))
    methods = ("training.get", "training.progress", "data.trainings")
    return (*((method, named) for method in methods), ("training.list", {}), *pages)
