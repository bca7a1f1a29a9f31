"""Measures the explorer's page in a browser.

- `first_block_shown_ms`, `first_proof_shown_ms`: from opening the page until it shows a block, and
  until it has proven one. The browser knows the chain from an earlier visit, but keeps no files.
- `certificate_4_ms`, `certificate_64_ms`: to check the certificate of one header, which all 4 or 64
  members of the committee signed.
"""

import json
from pathlib import Path
from typing import Any, Final

from p2p_aios.codec import schema
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.types.committee import Committee, Member
from p2p_aios.types.vote import Ballot, Certificate, VoteKind, ballot_digest
from p2p_aios.units import ZERO_HASH, Epoch, View
from testnet.lab.browser import Browser, find_chromium, open_browser
from testnet.quantiles import median

SEATS: Final = (4, 64)
TIMES: Final = 9
CHAIN: Final = sha256(b"chain")
SHOWN: Final = {
    "first_block_shown_ms": "main td[data-title=Block]",
    "first_proof_shown_ms": "main .provenance.proven",
}
"""What is on the page then, as a CSS selector."""
WATCH: Final = f"""
globalThis.shown = {{}};
new MutationObserver((_, observer) => {{
  const awaited = Object.entries({json.dumps(SHOWN)}).filter(([name]) => !(name in shown));
  if (awaited.length === 0) observer.disconnect();
  for (const [name, selector] of awaited) {{
    if (document.querySelector(selector)) shown[name] = performance.now();
  }}
}}).observe(document, {{ attributes: true, childList: true, subtree: true }});
"""
CHECK: Final = """async (committee, chain, certificate, times) => {
  const { checkCertificate } = await import("/explorer/proof/certificates.js");
  const { Shapes } = await import("/explorer/proof/shapes.js");
  const shapes = new Shapes(await (await fetch("/explorer/proof/shapes.json")).json());
  const spent = [];
  while (spent.length < times) {
    const begun = performance.now();
    await checkCertificate(shapes, committee, chain, certificate);
    spent.push(performance.now() - begun);
  }
  return spent;
}"""


async def measure_page(url: str, folder: Path) -> dict[str, float]:
    """The figures above, as medians; none if there is no Chromium. `folder` is for its profile."""
    program = find_chromium()
    if program is None:
        return {}
    async with open_browser(program, folder) as browser:
        figures = await _time_opening(browser, url)
        for seats in SEATS:
            figures[f"certificate_{seats}_ms"] = await _time_certificate(browser, seats)
    return figures


async def _time_opening(browser: Browser, url: str) -> dict[str, float]:
    await browser.send("Network.enable")
    await browser.send("Network.setCacheDisabled", cacheDisabled=True)
    await browser.send("Page.addScriptToEvaluateOnNewDocument", source=WATCH)
    visits = []
    for _ in range(1 + TIMES):
        await browser.send("Page.navigate", url="about:blank")
        await browser.send("Page.navigate", url=url)
        await browser.until(f"globalThis.shown && Object.keys(shown).length === {len(SHOWN)}")
        visits.append(await browser.run("shown"))
    # At the first visit, the page did not know the chain.
    return {name: median([visit[name] for visit in visits[1:]]) or 0.0 for name in SHOWN}


async def _time_certificate(browser: Browser, seats: int) -> float:
    committee, certificate = (json.dumps(schema.to_json(each)) for each in certify(seats))
    given = f"{committee}, {json.dumps(CHAIN.hex())}, {certificate}, {TIMES}"
    spent: list[Any] = await browser.run(f"({CHECK})({given})")
    return median(spent) or 0.0


def certify(seats: int) -> tuple[Committee, Certificate]:
    """A committee, and a certificate that all its members signed."""
    keys = [KeyPair.from_secret(sha256(b"seat %d" % seat)) for seat in range(seats)]
    members = tuple(Member(each.address, each.public_key, b"peer", 1) for each in keys)
    ballot = Ballot(VoteKind.FINALIZE, Epoch(3), View(7), sha256(b"block"))
    signatures = tuple(each.sign_digest(ballot_digest(CHAIN, ballot)) for each in keys)
    return Committee(Epoch(3), members, ZERO_HASH), Certificate(
        ballot, tuple(range(seats)), signatures
    )
