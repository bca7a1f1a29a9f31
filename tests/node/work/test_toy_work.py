"""A kind of duty from outside: found in the state, done through the gateway, shown with the others.

Nothing in `p2p_aios` or `compute` knows it; neither does it know the request to the gateway.
"""

import sys
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, ClassVar

import trio

from p2p_aios.ledger.lookup import read_account
from p2p_aios.ledger.money.records import ACCOUNTS, Account
from p2p_aios.ledger.state import State, StateReader
from p2p_aios.node.pool.transactions import TransactionPool
from p2p_aios.node.program import WORK
from p2p_aios.node.work.dispatcher import Dispatcher
from p2p_aios.node.work.gateway import Inputs
from p2p_aios.node.work.kinds import DutyKind, Seen, Source, Tools, make_tools
from p2p_aios.types.money import Transfer
from p2p_aios.units import Address, Amount, Hash
from tests.node import toy_gateway
from tests.node.founders import ALICE, POOR
from tests.node.toy_gateway import Reverse, Reversed
from tests.node.work.test_dispatcher import FOUNDERS, HOME, Workshop, open_workshop

GIFT = Amount(8)
NOTE = b"stressed"


@dataclass(frozen=True, slots=True)
class GiftDuty:
    """Give a poor account something, and write it a note."""

    to: Address
    worker: ClassVar[None] = None


def list_accounts(state: StateReader) -> Iterator[tuple[bytes, Account]]:
    """A ledger has too many to list them; this one would keep an index."""
    known = State(state).get(ACCOUNTS, POOR.address)
    if known is not None:
        yield POOR.address, known


def find(seen: Seen[Account]) -> list[GiftDuty]:
    return [GiftDuty(Address(seen.key))] if seen.record.balance < GIFT else []


async def perform(tools: Tools, duty: GiftDuty) -> Hash:
    note = await tools.blobs.put(NOTE)
    inputs = Inputs((note,), tools.blobs.fetch)
    reversed_ = await tools.gateway.ask(Reverse(), Reversed, inputs)
    await tools.blobs.put(*reversed_.blobs)
    gift = Transfer(duty.to, Amount(reversed_.answer.length))
    return await tools.transactions.submit_own(ALICE, gift)


GIVE = DutyKind(GiftDuty, "give", Source(ACCOUNTS, list_accounts), find, perform)


async def test_a_kind_of_duty_needs_no_other_module(tmp_path: Path) -> None:
    command = (sys.executable, toy_gateway.__file__, "alone")
    async with open_workshop(tmp_path, command=command, kinds=(*WORK, GIVE)) as workshop:

        def balance() -> int:
            with workshop.chain.state() as state:
                return read_account(state, POOR.address).balance

        await workshop.do((ALICE, Transfer(POOR.address, Amount(1))))
        assert balance() == 1
        await workshop.until(lambda: balance() == 1 + GIFT)
        with trio.fail_after(10):
            while (shown := workshop.dispatcher.figures()[-1]).under_way:
                await trio.sleep(0.01)
        assert (shown.kind, shown.due, shown.done, shown.failed) == ("give", 0, 1, 0)
        assert [each.kind for each in workshop.dispatcher.figures()][:-1] == [k.name for k in WORK]


async def test_a_node_without_ray_does_what_needs_none(tmp_path: Path) -> None:
    async def give(tools: Tools, duty: GiftDuty) -> Hash:
        return await tools.transactions.submit_own(ALICE, Transfer(duty.to, GIFT))

    def balance() -> int:
        with chain.state() as state:
            return read_account(state, POOR.address).balance

    nothing: Any = None
    async with FOUNDERS.open_chain(tmp_path) as chain, trio.open_nursery() as nursery:
        tools = make_tools(HOME, chain, TransactionPool(chain, nothing), nothing, None)
        work = Dispatcher(tools, (*WORK, replace(GIVE, perform=give, needs_gateway=False), GIVE))
        nursery.start_soon(work.run)
        workshop = Workshop(tools, work)
        await workshop.do((ALICE, Transfer(POOR.address, Amount(1))))
        await workshop.until(lambda: balance() > 1)
        assert balance() == 1 + GIFT
        nursery.cancel_scope.cancel()
    assert [each.kind for each in work.figures()] == [
        *("inspect", "seal", "attest", "audit", "report", "part", "dispute", "training"),
        *("count", "testify", "repeat", "rule", "read", "return", "give"),
    ]
