"""A validator checks the data card of a dataset: everything is real but the consensus."""

from contextlib import nullcontext, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from urllib.parse import urlsplit

import pytest
import trio
import trio.testing

from p2p_aios.cli.data.commands import tell_checkers
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.datasets.checks import CHECKS, CardChecker
from p2p_aios.ledger.state import State
from p2p_aios.node.config import RpcSection
from p2p_aios.node.work import cards
from p2p_aios.node.work.cards import CardWork, CheckCardDuty, ReportCardDuty
from p2p_aios.node.work.fair_queue import HEAVY_WORK, FairSlots
from p2p_aios.node.work.kinds import make_tools
from p2p_aios.sdk import Client, light
from p2p_aios.sdk.datasets import DatasetClient
from p2p_aios.solo.chain import Solo
from p2p_aios.types.cardchecks import CardFinding
from p2p_aios.types.datasets import DatasetId
from tests.compute.contributor.test_data_origin import make_dataset
from tests.provenance.registering import card_of, register, store
from tests.rpc.serving import serving
from tests.rpc.test_openrpc import FILE
from tests.rpc.world import ALICE, VALIDATOR


def is_drawn(solo: Solo, dataset: DatasetId) -> bool:
    with solo.chain.state() as reader:
        check = State(reader).get(CHECKS, dataset)
    return check is not None and bool(check.drawn)


async def validate(solo: Solo, url: str, dataset: DatasetId) -> None:
    """Do the duties until they succeed, as a node does when the chain has drawn it."""
    rpc = RpcSection(urlsplit(url).netloc)
    check, report = CardWork(rpc).kinds()
    tools = make_tools(VALIDATOR, solo.chain, solo.transactions, None, None)  # type: ignore[arg-type]
    while not is_drawn(solo, dataset):
        await trio.sleep(0.05)
    for kind, duty in ((check, CheckCardDuty(dataset)), (report, ReportCardDuty(dataset))):
        is_done = False
        while not is_done:
            # Until the owner has granted the data, the first one fails. The second one waits for a
            # block with the seal.
            with suppress(Unavailable, Invalid):
                await kind.perform(tools, duty)
                is_done = True
            await trio.sleep(0.05)


async def test_a_check_that_takes_long_delays_no_round(monkeypatch: pytest.MonkeyPatch) -> None:
    """A stranger can order hundreds of checks, each with a small file that takes minutes."""
    deal = SimpleNamespace(owner=ALICE.address, leaves=1, needed=1)
    monkeypatch.setattr(CardWork, "_order", lambda *_: (SimpleNamespace(token="any"), deal))
    monkeypatch.setattr(cards, "_run", lambda _: trio.sleep_forever())
    tools: Any = SimpleNamespace(slots=FairSlots(), chain=SimpleNamespace(state=nullcontext))
    kind, _ = CardWork(RpcSection()).kinds()
    async with trio.open_nursery() as nursery:
        for _ in range(4):
            nursery.start_soon(kind.perform, tools, CheckCardDuty(DatasetId(bytes(32))))
        await trio.testing.wait_all_tasks_blocked()
        with trio.fail_after(20):
            async with tools.slots.take(VALIDATOR.address, HEAVY_WORK):
                nursery.cancel_scope.cancel()


@pytest.mark.slow
async def test_a_validator_counts_again_what_the_owner_grants(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("p2p_aios.sdk.datasets.client.POLL_S", 0.05)
    monkeypatch.setattr(light, "TRUSTING_MS", 1 << 60)  # the chain of the tests is years old
    folder = make_dataset(tmp_path)
    async with (
        serving() as served,
        # The owner does not trust the node, and checks which validators the chain has drawn.
        Client(served.url, checked=served.backend.chain.genesis) as client,
        trio.open_nursery() as nursery,
    ):
        solo, cid = served.backend, (await store(client, folder)).cid
        dataset = await register(solo, folder, (card_of(folder, "c"),))
        await solo.act((ALICE, replace(FILE, map=cid, epochs=100)))
        nursery.start_soon(partial(solo.run, 0.02))
        with trio.fail_after(300):
            # The first command is interrupted. The second one continues its check.
            async with trio.open_nursery() as interrupted:
                interrupted.start_soon(DatasetClient(client, ALICE).confirm, dataset, cid)
                while not is_drawn(solo, dataset):
                    await trio.sleep(0.01)
                interrupted.cancel_scope.cancel()
            async with trio.open_nursery() as work:
                work.start_soon(validate, solo, served.url, dataset)
                found = await DatasetClient(client, ALICE).confirm(dataset, cid)
        assert [*found] == [
            CardChecker(VALIDATOR.address, CardFinding.RIGHT, found[0].seal, found[0].trail)
        ]
        assert "Confirmed by 1 of 1" in tell_checkers(found)
        nursery.cancel_scope.cancel()
