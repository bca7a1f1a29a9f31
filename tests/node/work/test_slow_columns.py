"""The owner of a file cannot keep a provider busy with it for hours, or away from other files."""

from pathlib import Path
from typing import Any

import pytest
import trio
import trio.testing

from p2p_aios.errors import Unavailable
from p2p_aios.ledger.state import State
from p2p_aios.ledger.storage.records import DEALS, Holding
from p2p_aios.node.work.column_filling import FURTHER_FRAGMENTS_MAX, ColumnFiller
from p2p_aios.node.work.column_proving import ColumnProver
from p2p_aios.node.work.columns import COLUMNS_AT_ONCE, StorageWork, StoreColumnDuty
from p2p_aios.storage.columns import ColumnStore
from p2p_aios.types.possession import FRAGMENT_BYTES
from p2p_aios.types.storage import DealId
from p2p_aios.units import Cid
from tests.node.work.test_columns import Network, file_of


async def test_files_that_come_too_slowly_free_their_places(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, autojump_clock: trio.testing.MockClock
) -> None:
    assert autojump_clock.autojump_threshold == 0
    network = Network()
    duty = StoreColumnDuty(network.order(file_of(5000)), 0)
    work = StorageWork(ColumnStore(tmp_path))
    (kind,) = (each for each in work.kinds() if each.duty is StoreColumnDuty)
    monkeypatch.setattr(ColumnFiller, "fill", lambda *_: trio.sleep_forever())
    ended = 0

    async def store() -> None:
        nonlocal ended
        with pytest.raises(Unavailable, match="request_timed_out"):
            await kind.perform(network.tools, duty)
        ended += 1

    with trio.fail_after(3600):
        async with trio.open_nursery() as nursery:
            for _ in range(COLUMNS_AT_ONCE + 1):
                nursery.start_soon(store)
    assert ended == COLUMNS_AT_ONCE + 1
    assert network.sent == []


async def test_files_that_come_slowly_do_not_delay_others(tmp_path: Path) -> None:
    """Two columns of a hostile owner must not take all places, least of all those for repairs."""
    network, filler = Network(), ColumnFiller(ColumnStore(tmp_path))
    slow, quick = (
        State(network.world.state).require(DEALS, network.order(file_of(*sizes)))
        for sizes in ([FRAGMENT_BYTES] * 5 + [5000], [6000])
    )
    pull, asked = network.pull, set[Cid]()

    async def pull_slowly(cid: Cid, bytes_max: int, *rest: Any) -> bytes:
        found = await pull(cid, bytes_max, *rest)
        if len(found) == FRAGMENT_BYTES:
            asked.add(cid)
            await trio.sleep_forever()
        return found

    network.pull = pull_slowly  # type: ignore[method-assign]
    async with trio.open_nursery() as nursery:
        for column in (0, 1):
            nursery.start_soon(filler.fill, network.tools, slow, column)
        with trio.fail_after(20):
            while len(asked) < 2 + FURTHER_FRAGMENTS_MAX:
                await trio.sleep(0.01)
            await filler.fill(network.tools, quick, 0)
        nursery.cancel_scope.cancel()


async def test_a_slow_repair_does_not_keep_others_waiting(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, autojump_clock: trio.testing.MockClock
) -> None:
    """A provider with a new disk repairs one column after the other."""
    assert autojump_clock.autojump_threshold == 0
    network, columns = Network(), ColumnStore(tmp_path)
    held = Holding(DealId(network.order(file_of(5000))), 0)
    monkeypatch.setattr(ColumnFiller, "fill", lambda *_: trio.sleep_forever())
    with trio.fail_after(60):
        prover = ColumnProver(columns, ColumnFiller(columns))
        await prover._restore_column(network.tools, held)
