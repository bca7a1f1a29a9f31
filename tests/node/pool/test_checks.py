"""Each transaction is checked once, whatever ways it comes and however close together."""

import threading
from pathlib import Path
from typing import Any

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from p2p_aios.errors import Invalid
from p2p_aios.node.pool import checks
from p2p_aios.types import transaction
from p2p_aios.types.money import Transfer
from p2p_aios.units import Amount
from tests.node.founders import ALICE, BOB, Founders
from tests.node.quiet import open_transactions


@pytest.fixture
def checked(monkeypatch: pytest.MonkeyPatch) -> list[bytes]:
    """What was checked, in order."""
    seen: list[bytes] = []
    check = transaction._check_form

    def count(raw: bytes, *known: Any) -> object:
        seen.append(raw)
        return check(raw, *known)

    monkeypatch.setattr(transaction, "_check_form", count)
    return seen


async def test_each_is_checked_once_whatever_stands_beside_it(
    tmp_path: Path, checked: list[bytes]
) -> None:
    founders = Founders()
    async with (
        founders.open_chain(tmp_path / "chain") as chain,
        open_transactions(chain) as pool,
    ):
        pay = Transfer(BOB.address, Amount(7))
        pays = [founders.transaction(chain, ALICE, pay, nonce=nonce) for nonce in range(3)]
        raws = [pays[0].raw, b"garbage", pays[1].raw, pays[2].raw, pays[2].raw]
        for _ in range(2):
            await pool.check_ahead(raws)
        assert checked == raws[:4]
        assert [await pool.submit(each.raw) for each in pays] == [each.id for each in pays]
        with pytest.raises(Invalid, match="cbor_malformed"):
            await pool.submit(b"garbage")
        assert checked == raws[:4]


async def test_ways_that_meet_share_their_checks(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, checked: list[bytes]
) -> None:
    """Gossip brings them, and a proposal that overtakes its end; then each of them comes alone."""
    monkeypatch.setattr(checks, "PORTION", 4)
    founders, gate, count = Founders(), threading.Event(), transaction._check_form

    def wait(raw: bytes, *known: Any) -> object:
        assert gate.wait(60)
        return count(raw, *known)

    monkeypatch.setattr(transaction, "_check_form", wait)
    async with (
        founders.open_chain(tmp_path / "chain") as chain,
        open_transactions(chain) as pool,
    ):
        pay = Transfer(BOB.address, Amount(7))
        sent = tuple(founders.transaction(chain, ALICE, pay, nonce=nonce) for nonce in range(10))
        raws = [each.raw for each in sent]
        found: list[object] = []

        async def arrive(raws: list[bytes], limiter: trio.CapacityLimiter | None = None) -> None:
            found.append(await pool.check(raws, limiter))

        async with trio.open_nursery() as nursery:
            one = trio.CapacityLimiter(1)
            for batch, limiter in ((raws, one), (raws, one), (raws[2:], None), (raws[:1], None)):
                nursery.start_soon(arrive, batch, limiter)
                await wait_all_tasks_blocked()
            gate.set()
    assert sorted(checked) == sorted(raws)
    assert sorted(map(len, found)) == [1, 8, 10, 10]
    assert all(set(each) <= set(sent) for each in found)
