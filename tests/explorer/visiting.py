"""Visits the explorer's pages in headless Chromium, on a chain in memory with some life."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.keys import format_address
from p2p_aios.ledger.money.queries import GetAccount, get_account
from p2p_aios.solo.chain import Solo
from p2p_aios.types.compute import JobKind, SubmitJob
from p2p_aios.types.model_records import ImportModel
from p2p_aios.types.money import Transfer
from p2p_aios.types.standards import FairnessFinding
from p2p_aios.units import AIOS, Amount, format_amount
from testnet.lab.browser import Browser, find_chromium, open_browser
from tests.compute.export.bought import pass_training, register_trainers
from tests.explorer.answering import AGENT, slash
from tests.explorer.auditing import STANDARD, audit, tallies_of, train_fairly
from tests.explorer.deploying import deploy_token
from tests.explorer.governing import GRANT, proposing
from tests.explorer.memory import register_family, store_file
from tests.ledger.compute.test_batch_parts import part_order
from tests.ledger.compute.trainings import WORK
from tests.ledger.studies.sites import submit
from tests.rpc.world import ALICE, BOB, GENESIS, TASK, WORKER, make_blocks

CHROMIUM = find_chromium()
JOB = SubmitJob(JobKind.EVALUATE, (cid_of(b"model"), cid_of(b"shard")), b"", Amount(AIOS), 60)
PAGES_OF_EVERY_CHAIN = {
    "epoch/99": "There is no such epoch yet",
    "supply": "Supply",
    "rules": "Rules",
    "node": "This node",
    "checks": "Checks",
    "reads": "All reads",
    "read/committee.get": "committee.get",
    "search/nothing": "nothing",
    "nowhere": "There is no such page",
}
needs_chromium = pytest.mark.skipif(CHROMIUM is None, reason="Chromium is not installed")


@asynccontextmanager
async def browsing(folder: Path) -> AsyncIterator[Browser]:
    assert CHROMIUM is not None
    async with open_browser(CHROMIUM, folder) as browser:
        yield browser


async def visit(browser: Browser, path: str) -> str:
    """The page's title, once it has one and nothing is loading."""
    await browser.run(f"location.hash = '#/{path}'")
    await browser.run("new Promise((resolve) => setTimeout(resolve, 50))")
    ready = "document.querySelector('main h1') && !document.querySelector('main [role=status]')"
    # The heading is kept, because a search may replace its page before the next call.
    await browser.until(f"{ready} && (window.seenHeading = document.querySelector('main h1'))")
    return str(await browser.run("window.seenHeading.innerText"))


async def make_life(solo: Solo) -> dict[str, str]:
    """Pages by path, with what their titles must be."""
    task = await train_fairly(solo, rounds=1)
    (transfer,) = await solo.act((ALICE, Transfer(BOB.address, Amount(AIOS))))
    (job,) = await solo.act((ALICE, JOB))
    await make_blocks(solo, GENESIS.params.epoch_blocks)
    deal = await store_file(solo)
    datasets = await register_family(solo)
    await solo.act((WORKER, ImportModel("digits", TASK.model, TASK.base, TASK.test_shard)))
    await solo.act((WORKER, STANDARD))
    await audit(solo, 1, 1, FairnessFinding(tallies_of(0)))
    token, _, _ = await deploy_token(solo)
    await solo.act((solo.key, proposing(GRANT, description="For the audit rows.")))
    await solo.act((WORKER, AGENT))
    dispute = await slash(solo, 1)
    study = await submit(solo, (WORKER, ALICE))
    (part,) = await solo.act((ALICE, part_order()))
    await register_trainers(solo)
    training = await pass_training(solo, WORK, WORK.inputs)
    height = await solo.height()
    account = await solo.read(get_account, GetAccount(ALICE.address))
    assert account is not None
    return {
        "": "Overview",
        "blocks": "Blocks",
        "blocks/3": "Blocks",
        f"block/{height}": str(height),
        f"transaction/{transfer.hex()}": "Transfer",
        "learning": "Learning",
        f"task/{task.hex()}": "MLP 64–64–10",
        f"round/{task.hex()}/0": "Round 0",
        "models": "Models",
        "model/1": f"task-{task.hex()[:8]}@1",
        "model/2": "digits@1",
        "studies": "Studies",
        f"study/{study.hex()}": "regress",
        "agents": "Agents",
        "agent/1": AGENT.name,
        f"dispute/{dispute.hex()}": "An answer of agent 1",
        "receipt": "Check a receipt",
        "standards": "Fairness standards",
        "standard/1": "census",
        "verdict/1/1": "Model 1 under standard 1",
        "contracts": "Contracts",
        f"contract/{format_address(token)}": "Contract 1",
        "dao": "DAO",
        "proposal/1": "A grant",
        "work": "Jobs and workers",
        f"job/{job.hex()}": "Evaluate",
        f"batch/{part.hex()}": "Chat",
        f"training/{training.hex()}": "Training",
        f"worker/{format_address(WORKER.address)}": "Worker",
        f"account/{format_address(ALICE.address)}": f"{format_amount(account.balance)} AIOS",
        "data": "Data",
        f"dataset/{datasets['study 2'].hex()}": "study 2",
        "storage": "Storage",
        f"file/{deal.hex()}": "Stored file",
        f"provider/{format_address(ALICE.address)}": "Provider",
        "validators": "Validators",
        "epoch": "2",
        "epoch/0": "0",
        **PAGES_OF_EVERY_CHAIN,
    }
