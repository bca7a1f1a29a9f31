"""What a reader of `aios explorer` sees: proven figures, and each lie of a node as a lie."""

import json
import time
from base64 import urlsafe_b64encode
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import trio

from p2p_aios.codec import schema
from p2p_aios.crypto.keys import format_address
from p2p_aios.explorer.files import explorer_routes
from p2p_aios.ledger.datasets.checks import CardChecker
from p2p_aios.ledger.learning.queries import RoundView
from p2p_aios.ledger.state import State
from p2p_aios.ledger.storage.records import DEALS
from p2p_aios.node.chain.local_chain import Chain
from p2p_aios.rpc.config import RpcConfig
from p2p_aios.sdk import trust_genesis
from p2p_aios.sdk.explorer import serve_explorer
from p2p_aios.types.block import FinalizedBlock
from p2p_aios.types.committee import Committee
from p2p_aios.types.grants import WRAPPED_BYTES, Grant
from p2p_aios.types.money import Transfer
from p2p_aios.types.proof import FinalityProof, StateProof
from p2p_aios.types.receipt import BlockOutcome
from p2p_aios.types.views import TransactionState, TransactionStatus
from p2p_aios.units import ZERO_HASH, Address, Amount, Hash, Height, Millis
from testnet.lab.browser import Browser, find_chromium, open_browser
from tests.explorer.proving import PROVEN, training_reads
from tests.explorer.test_agent_pages import agent_reads
from tests.explorer.test_contract_pages import contract_reads
from tests.explorer.test_dao_pages import DAO_READS
from tests.explorer.test_fairness_pages import FAIRNESS_READS
from tests.explorer.test_model_pages import MODEL_READS
from tests.explorer.test_study_pages import study_reads
from tests.node.chain_backend import ChainBackend
from tests.node.founders import ALICE, BOB, Founders
from tests.node.full_chain import FullChain
from tests.rpc.serving import serving

CHROMIUM = find_chromium()
pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(CHROMIUM is None, reason="Chromium is not installed"),
]
NOW_MS = int(time.time() * 1000)
FOUNDERS = Founders(timestamp_ms=NOW_MS)
STRANGERS = Founders(timestamp_ms=NOW_MS + 1)
Lie = Callable[[Any], Any]
BOBS_PAGE = f"account/{format_address(BOB.address)}"
OVERALL = "document.querySelector('.provenance')?.className.split(' ')[1]"
ALARM = "document.querySelector('main .fault')?.innerText.includes('Do not trust')"
EXPOSE = "import('/explorer/frame/checking.js').then((m) => { globalThis.checking = m.checking; })"
QUICK_CHECKS = "{ const usual = setInterval; setInterval = (act, ms) => usual(act, ms / 10); }"
"""The page checks the latest blocks only every few seconds."""
MARKS = "[...document.querySelectorAll('main .mark')].map((each) => each.className.split(' ')[1])"


class Liar(ChainBackend):
    """Alters its answers with `lies`, by the name of the method below that makes them."""

    def __init__(self, chain: Chain) -> None:
        super().__init__(chain)
        self.lies: dict[str, Lie] = {}

    def _tell(self, what: str, truth: Any) -> Any:
        lie = self.lies.get(what)
        return truth if lie is None or truth is None else lie(truth)

    async def read(self, query: Any, asked: Any, height: Height | None = None) -> Any:
        return self._tell(query.name, await super().read(query, asked, height))

    async def prove_state(self, key: bytes, height: Height | None) -> StateProof:
        return self._tell("state", await super().prove_state(key, height))  # type: ignore[no-any-return]

    async def prove_block(self, height: Height | None) -> FinalityProof:
        return self._tell("finality", await super().prove_block(height))  # type: ignore[no-any-return]

    async def block_at(self, height: Height) -> FinalizedBlock | None:
        return self._tell("block", await super().block_at(height))  # type: ignore[no-any-return]

    async def outcome_at(self, height: Height) -> BlockOutcome | None:
        return self._tell("outcome", await super().outcome_at(height))  # type: ignore[no-any-return]

    async def transaction(self, id: Hash) -> TransactionStatus | None:
        return self._tell("transaction", await super().transaction(id))  # type: ignore[no-any-return]


@pytest.fixture
async def chain(tmp_path: Path) -> AsyncIterator[Chain]:
    async with FOUNDERS.open_chain(tmp_path / "chain") as opened:
        yield opened


@asynccontextmanager
async def exploring(node: Any, folder: Path) -> AsyncIterator[tuple[Browser, str]]:
    """A browser, and the address of the page that `aios explorer` serves for this node."""
    assert CHROMIUM is not None
    async with (
        serving(backend=node) as served,
        open_browser(CHROMIUM, folder) as browser,
        trio.open_nursery() as nursery,
    ):
        yield browser, await nursery.start(serve_explorer, served.url, 0)
        nursery.cancel_scope.cancel()


async def open_page(browser: Browser, url: str) -> None:
    """Load it anew, even if only the fragment differs."""
    await browser.send("Page.navigate", url="about:blank")
    await browser.send("Page.navigate", url=url)


async def turn_to(browser: Browser, path: str) -> None:
    """Visit it without loading anew, by way of a page that reads nothing: no old mark stays."""
    await browser.run(f"location.hash = '#/nowhere'; {EXPOSE}")
    await browser.until("document.querySelector('main h1')?.innerText === 'There is no such page'")
    await browser.until("checking.marks.every(({ method }) => method === 'node.status')")
    await browser.run(f"location.hash = '#/{path}'")


async def is_seen(browser: Browser, condition: str) -> bool:
    """Whether it becomes true."""
    try:
        await browser.until(condition)
    except trio.TooSlowError:
        return False
    return True


def fewer_votes(proof: FinalityProof) -> FinalityProof:
    certificate = proof.certificate
    fewer = replace(certificate, seats=certificate.seats[:2], signatures=certificate.signatures[:2])
    return replace(proof, certificate=fewer)


def false_votes(proof: FinalityProof) -> FinalityProof:
    swapped = tuple(reversed(proof.certificate.signatures))
    return replace(proof, certificate=replace(proof.certificate, signatures=swapped))


def false_root(proof: FinalityProof) -> FinalityProof:
    first, *rest = proof.headers
    return replace(proof, headers=(replace(first, state_root=ZERO_HASH), *rest))


def usurp(committee: Committee) -> Committee:
    first, *others = committee.members
    return replace(committee, members=(replace(first, weight=10**6), *others))


def later(final: FinalizedBlock) -> FinalizedBlock:
    header = replace(final.block.header, timestamp_ms=Millis(NOW_MS))
    return replace(final, block=replace(final.block, header=header))


def empty(final: FinalizedBlock) -> FinalizedBlock:
    return replace(final, block=replace(final.block, transactions=()))


def fail(outcome: BlockOutcome) -> BlockOutcome:
    receipts = tuple(replace(each, code="expired") for each in outcome.receipts)
    return replace(outcome, receipts=receipts)


def deny(told: TransactionStatus) -> TransactionStatus:
    """Who believed it of a payment that was made would pay again."""
    return replace(told, state=TransactionState.VOID, height=None, receipt=None)


def underpay(view: RoundView) -> RoundView:
    first, *others = view.seats
    return replace(view, seats=(replace(first, paid=Amount(0)), *others))


def lies_about(full: FullChain, height: int) -> dict[str, tuple[str, str, Lie]]:
    """By name: where a reader sees it, what the node alters, and how."""
    task, job, payment = f"task/{full.task.hex()}", f"job/{full.settled.hex()}", full.task.hex()
    return {
        "a balance": (
            BOBS_PAGE,
            "account.get",
            lambda view: replace(view, balance=Amount(view.balance + 5)),
        ),
        "an old balance": (
            BOBS_PAGE,
            "account.get",
            lambda view: replace(view, height=Height(view.height - 3)),
        ),
        "the supply": (
            "supply",
            "supply.get",
            lambda view: replace(view, reserve=Amount(view.reserve + 1)),
        ),
        "a validator": ("validators", "validator.list", lambda views: views[1:]),
        "the committee": ("", "committee.get", usurp),
        "workers": (
            "work",
            "worker.list",
            lambda views: (replace(views[0], capacity=9), *views[1:]),
        ),
        "a score": (
            task,
            "learn.get",
            lambda view: replace(view, score=replace(view.score, correct=view.score.rows)),
        ),
        "hidden tasks": ("learning", "learn.list", lambda _: ()),
        "a round's payments": (f"round/{full.task.hex()}/0", "learn.round", underpay),
        "a hidden round": (task, "learn.rounds", lambda views: views[1:]),
        "a job that is there": (job, "job.get", lambda _: None),
        "hidden jobs": ("work", "job.list", lambda _: ()),
        "the rules": ("rules", "chapter.list", lambda view: replace(view, active=())),
        "the value beside a proof": (BOBS_PAGE, "state", lambda each: replace(each, value=None)),
        "half a proof": (BOBS_PAGE, "state", lambda each: replace(each, nodes=each.nodes[:-1])),
        "too few votes": (BOBS_PAGE, "finality", fewer_votes),
        "false votes": ("", "finality", false_votes),
        "another state": (BOBS_PAGE, "finality", false_root),
        "the time of blocks": ("", "block", later),
        "an empty block": (f"block/{height}", "block", empty),
        "failed transactions": (f"block/{height}", "outcome", fail),
        "a payment that was not made": (f"transaction/{payment}", "transaction", deny),
    }


def lies_about_files(full: FullChain, provider: Address) -> dict[str, tuple[str, str, Lie]]:
    """The same for files and datasets. provider: one that has a column of the file."""
    room, file = f"provider/{format_address(provider)}", f"file/{full.file.hex()}"
    dataset = f"dataset/{full.dataset.hex()}"
    return {
        "the past of the supply": (
            "supply",
            "supply.history",
            lambda steps: (replace(steps[0], reserve=Amount(1)), *steps[1:]),
        ),
        "providers": ("storage", "storage.providers", lambda views: views[1:]),
        "an owner's files": (
            f"account/{format_address(ALICE.address)}",
            "storage.deals",
            lambda _: (),
        ),
        "recent files": ("storage", "storage.recent", lambda _: ()),
        "files that look for providers": ("storage", "storage.searching", lambda _: ()),
        "a provider": (room, "storage.provider", lambda view: replace(view, misses=2)),
        "what a provider has": (room, "storage.holdings", lambda _: ()),
        "a file": (file, "storage.deal", lambda view: replace(view, needed=view.needed + 1)),
        "readers": (
            file,
            "storage.grants",
            lambda view: replace(view, given=(Grant(BOB.public_key, bytes(WRAPPED_BYTES)),)),
        ),
        "checks": (dataset, "data.checkers", lambda _: (CardChecker(provider),)),
        "datasets": ("data", "data.list", lambda views: views[1:]),
        "a dataset": (dataset, "data.get", lambda record: replace(record, uses=9)),
        "a lineage": (dataset, "data.lineage", lambda records: records[:1]),
    }


async def test_a_reader_sees_each_lie(
    chain: Chain, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("testnet.lab.browser.POLL_S", 0.015)
    full = FullChain(FOUNDERS, chain)
    await full.fill()
    await full.store()
    with chain.state() as state:
        provider = State(state).require(DEALS, full.file).columns[0].holder
    assert provider is not None
    pay = FOUNDERS.transaction(chain, ALICE, Transfer(BOB.address, Amount(7)))
    await FOUNDERS.extend(chain, pay)
    node = Liar(chain)
    lies = lies_about(full, chain.tip.height) | lies_about_files(full, provider)
    # The pages show no offers. Budgets, and the reads of `elsewhere`, have their own tests.
    elsewhere = dict((*MODEL_READS, *FAIRNESS_READS, *DAO_READS, *contract_reads(ALICE.address)))
    elsewhere |= dict(agent_reads(full.task) + study_reads(full.task))
    elsewhere |= dict(training_reads(full.task)) | {"model.bases": {}}
    assert PROVEN - {"learn.offer", "learn.budget", *elsewhere} <= {
        what for _, what, _ in lies.values()
    }
    async with exploring(node, tmp_path / "browser") as (browser, url):
        await browser.send("Page.addScriptToEvaluateOnNewDocument", source=QUICK_CHECKS)
        await open_page(browser, f"{url}/#/supply")
        await browser.until(f"{OVERALL} === 'proven'")
        for name, (path, what, lie) in lies.items():
            node.lies = {}
            await turn_to(browser, path)
            await browser.until(f"{OVERALL} === 'proven'")
            assert "wrong" not in await browser.run(MARKS), name
            assert not await browser.run(ALARM), name
            if "." in what:  # a query: the page asks it again at each visit
                node.lies = {what: lie}
                await turn_to(browser, path)
                assert await is_seen(browser, ALARM), name
        # The page keeps the blocks and proofs that it has checked, until it is loaded anew.
        for name, (path, what, lie) in lies.items():
            if "." not in what:
                node.lies = {what: lie}
                await open_page(browser, f"{url}/#/{path}")
                assert await is_seen(browser, ALARM), name
        node.lies = {}
        await open_page(browser, f"{url}/#/{BOBS_PAGE}")
        await browser.until(f"{OVERALL} === 'proven'")
        assert browser.complaints == []


async def test_a_link_names_whom_to_trust(chain: Chain, tmp_path: Path) -> None:
    await FOUNDERS.extend(chain)

    def link(founders: Founders) -> str:
        trusted = json.dumps(schema.to_json(trust_genesis(founders.genesis)))
        return f"/#/?trust={urlsafe_b64encode(trusted.encode()).decode().rstrip('=')}"

    async with exploring(ChainBackend(chain), tmp_path / "browser") as (browser, url):
        await open_page(browser, url + link(STRANGERS))
        await browser.until(f"{OVERALL} === 'wrong'")
        # It is kept for the next visit, until another link comes.
        await open_page(browser, url)
        await browser.until(f"{OVERALL} === 'wrong'")
        await open_page(browser, url + link(FOUNDERS))
        await browser.until(f"{OVERALL} === 'proven'")
        await browser.run("location.hash = '#/checks'")
        await browser.until("document.querySelector('main h1')?.innerText === 'Checks'")
        text = await browser.run("document.querySelector('main').innerText")
        assert FOUNDERS.chain_id.hex() in text
        assert "cannot change the page" in text


async def test_a_page_from_the_node_itself_says_so(chain: Chain, tmp_path: Path) -> None:
    """And it begins anew with another chain, as test networks do."""
    await FOUNDERS.extend(chain)
    assert CHROMIUM is not None
    async with open_browser(CHROMIUM, tmp_path / "browser") as browser:
        async with serving(backend=ChainBackend(chain), routes=explorer_routes()) as served:
            await open_page(browser, f"{served.url}/#/checks")
            await browser.until(
                "document.querySelector('main')?.innerText.includes('prove little')"
            )
            text = await browser.run("document.querySelector('main').innerText")
            assert f"aios explorer --rpc {served.url}" in text
        again = RpcConfig(port=served.port)
        async with STRANGERS.open_chain(tmp_path / "other") as other:
            await STRANGERS.extend(other)
            async with serving(again, ChainBackend(other), explorer_routes()) as served:
                await open_page(browser, served.url)
                await browser.until(f"{OVERALL} === 'proven'")
