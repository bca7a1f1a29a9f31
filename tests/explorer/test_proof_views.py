"""The browser proves what the Python client proves, of a chain on which all has happened."""

import json
import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import trio

from p2p_aios.codec import schema
from p2p_aios.codec.cid import format_cid
from p2p_aios.codec.tagged import Opaque
from p2p_aios.crypto.keys import format_address
from p2p_aios.explorer.shapes import Shapes
from p2p_aios.node.chain.local_chain import Chain
from p2p_aios.sdk import trust_genesis
from p2p_aios.types.money import Transfer
from p2p_aios.types.proof import FinalityProof, StateProof
from p2p_aios.units import Amount, Height
from tests.codec.test_versions import KNOWN, OTHER, Box, Colour, Grown, Postcard, Stamp
from tests.explorer.proving import CHROMIUM, PROVEN, proving, training_reads, verdicts
from tests.explorer.test_agent_pages import agent_reads
from tests.explorer.test_contract_pages import contract_reads
from tests.explorer.test_dao_pages import DAO_READS
from tests.explorer.test_fairness_pages import FAIRNESS_READS
from tests.explorer.test_masked_pages import BUDGET_READ
from tests.explorer.test_model_pages import MODEL_READS
from tests.explorer.test_study_pages import study_reads
from tests.node.chain_backend import ChainBackend
from tests.node.founders import ALICE, BOB, POOR, Founders
from tests.node.full_chain import FILE, FullChain

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(CHROMIUM is None, reason="Chromium is not installed"),
]
BLOCKS_MAX = 200
FOUNDERS = Founders(timestamp_ms=int(time.time() * 1000))
CHECK = """async (trusted, reads) => {
    const checker = new proof.Checker(new proof.LightClient(proof.shapes, proof.call, trusted));
    return Promise.all(reads.map(async (read) => {
        try {
            return await (await checker.read(...read)).mark;
        } catch (refusal) {
            return { state: refusal.code };
        }
    }));
}"""


@pytest.fixture
async def chain(tmp_path: Path) -> AsyncIterator[Chain]:
    async with FOUNDERS.open_chain(tmp_path / "chain") as opened:
        yield opened


def reads_of(full: FullChain, transfer: str) -> list[tuple[str, dict[str, Any]]]:
    task = full.task.hex()
    accounts = [{"address": format_address(each.address)} for each in (ALICE, BOB, POOR)]
    jobs = [{"id": each.hex()} for each in (full.settled, full.refunded, full.open)]
    return [
        *(("account.get", each) for each in accounts),
        ("supply.get", {}),
        ("supply.get", {"height": 5}),
        ("supply.history", {}),
        ("committee.get", {}),
        ("committee.get", {"epoch": 0}),
        ("validator.list", {}),
        ("validator.list", {"after": format_address(FOUNDERS.validators[1].address), "limit": 1}),
        ("worker.list", {}),
        *(("job.get", each) for each in jobs),
        ("job.list", {}),
        ("learn.get", {"id": task}),
        ("learn.list", {}),
        ("learn.round", {"task": task, "round": 0}),
        ("learn.rounds", {"task": task}),
        ("learn.rounds", {"task": task, "first": 1, "limit": 1}),
        ("storage.providers", {}),
        ("storage.providers", {"after": format_address(min(ALICE.address, BOB.address))}),
        *(("storage.provider", each) for each in accounts[:2]),
        *(("storage.holdings", {"provider": each["address"]}) for each in accounts),
        ("storage.deal", {"id": full.file.hex()}),
        ("storage.grants", {"owner": accounts[0]["address"], "file": format_cid(FILE.map)}),
        ("storage.recent", {}),
        *(("storage.deals", {"owner": each["address"]}) for each in accounts),
        ("storage.searching", {}),
        ("data.get", {"id": full.dataset.hex()}),
        ("data.checkers", {"id": full.dataset.hex()}),
        ("data.list", {}),
        ("data.list", {"after": full.dataset.hex(), "limit": 1}),
        ("data.lineage", {"id": full.dataset.hex()}),
        ("data.lineage", {"id": full.dataset.hex(), "limit": 2}),
        ("fairness.standards", {}),
        ("contract.list", {}),
        ("contract.value", {**accounts[0], "key": ""}),
        ("chapter.list", {}),
        ("chain.genesis", {}),
        ("block.get", {"height": 9, "transactions": True, "outcome": True}),
        ("block.get", {"height": 3}),
        ("block.range", {"first": 2, "count": 20}),
        ("tx.get", {"id": task}),
        ("tx.get", {"id": transfer}),
    ]


async def test_every_read_of_the_ledger_is_proven(chain: Chain, tmp_path: Path) -> None:
    full = FullChain(FOUNDERS, chain)
    await full.fill()
    await full.store()
    transfer = FOUNDERS.transaction(chain, ALICE, Transfer(BOB.address, Amount(7)))
    await FOUNDERS.extend(chain, transfer)
    reads = reads_of(full, transfer.id.hex())
    absent = ("learn.offer", {"id": "00" * 32})
    # This chain has only the founding chapters, and its version 1 of `learning` has no models.
    elsewhere = (*MODEL_READS, *FAIRNESS_READS, *DAO_READS, *contract_reads(ALICE.address))
    elsewhere += (*agent_reads(full.task), *study_reads(full.task), BUDGET_READ)
    elsewhere += (*training_reads(full.task), ("model.bases", {}))
    assert {method for method, _ in (*reads, absent, *elsewhere)} >= PROVEN
    trusted = schema.to_json(trust_genesis(FOUNDERS.genesis))
    async with proving(tmp_path / "browser", ChainBackend(chain)) as browser:
        found = await browser.run(
            f"({CHECK})({json.dumps(trusted)}, {json.dumps([*reads, absent])})"
        )
        assert found.pop() == {"state": "unknown_offer"}
        marks = list(zip(reads, found, strict=True))
        assert [each for each in marks if each[1]["state"] != "proven"] == []
        left = {(method, *mark["except"]) for (method, _), mark in marks if mark["except"]}
        assert left == {
            ("account.get", "next_nonce"),
            ("block.range", "transactions", "bytes"),
            ("learn.round", "reason", "bond"),
            ("learn.rounds", "reason", "bond"),
            ("validator.list", "influence_share"),
        }
        founders = await browser.run("proof.call('chain.genesis').then(proof.findFounders)")
        assert founders == trusted["committee"]["members"]


class Growing(ChainBackend):
    """Each answer finds another block on the chain, so the epochs change all the time."""

    def __init__(self, chain: Chain) -> None:
        super().__init__(chain)
        self._turn = trio.Lock()

    async def _grow(self) -> None:
        async with self._turn:
            if self._chain.tip.height < BLOCKS_MAX:
                await FOUNDERS.extend(self._chain)

    async def read(self, query: Any, asked: Any, height: Height | None = None) -> Any:
        await self._grow()
        return await super().read(query, asked, height)

    async def prove_state(self, key: bytes, height: Height | None) -> StateProof:
        await self._grow()
        return await super().prove_state(key, height)

    async def prove_block(self, height: Height | None) -> FinalityProof:
        await self._grow()
        return await super().prove_block(height)


async def test_no_honest_answer_is_called_wrong_while_the_chain_grows(
    chain: Chain, tmp_path: Path
) -> None:
    await FOUNDERS.extend(chain)
    trusted = schema.to_json(trust_genesis(FOUNDERS.genesis))
    names = ("supply.get", "validator.list", "learn.list", "chapter.list", "committee.get")
    reads = [(name, {}) for name in names] + [
        ("account.get", {"address": format_address(ALICE.address)}),
        *(("committee.get", {"epoch": epoch}) for epoch in range(3)),
    ]
    async with proving(tmp_path / "browser", Growing(chain)) as browser:
        while chain.tip.height < BLOCKS_MAX:
            found = await browser.run(f"({CHECK})({json.dumps(trusted)}, {json.dumps(reads)})")
            assert {each["state"] for each in found} == {"proven"}, found


async def test_the_page_encodes_added_fields_as_the_node_does(chain: Chain, tmp_path: Path) -> None:
    shapes = Shapes(KNOWN)
    shapes.of(Box), shapes.of(Opaque)
    letters = [Grown(1, (Colour.RED,)), Grown(1, (), Stamp(2)), Grown(1, (), copy_to=OTHER)]
    boxes = [Box(letter, weight) for letter in (*letters, Postcard()) for weight in (0, 3)]
    pairs = [(box, None) for box in boxes] + [(Box(letters[0]), 1)]
    check = f"""([json, hex]) => {{
        const shapes = new proof.Shapes({{ types: {json.dumps(shapes.named)} }});
        const decoded = shapes.decode("Box", proof.hexToBytes(hex));
        return [proof.bytesToHex(shapes.encode("Box", json)), decoded];
    }}"""
    cases = [(schema.to_json(box, version=told), schema.encode(box).hex()) for box, told in pairs]
    padded = (cases[0][0] | {"unproven": 1}, cases[0][1])
    async with proving(tmp_path, ChainBackend(chain)) as browser:
        *answers, refusal = await verdicts(browser, check, [*cases, padded])
    assert answers == [
        {"value": [schema.encode(box).hex(), schema.to_json(box)]} for box, _ in pairs
    ]
    assert refusal == {"code": "schema_mismatch"}
