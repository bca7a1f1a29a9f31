"""Clients that wait for transactions of one block have it decoded once, not each for itself."""

from collections import Counter
from pathlib import Path
from typing import Any

import pytest
import trio

from p2p_aios.codec import schema
from p2p_aios.rpc.chain import stored
from p2p_aios.rpc.chain.stored import SharedReads
from p2p_aios.rpc.jsonrpc.registry import Service
from p2p_aios.rpc.methods.transaction import WaitTransaction, wait
from p2p_aios.types.block import Block
from p2p_aios.types.money import Transfer
from p2p_aios.types.receipt import BlockOutcome
from p2p_aios.types.views import TransactionState
from p2p_aios.units import Amount
from tests.node.chain_backend import ChainBackend
from tests.node.founders import ALICE, BOB, Founders

WAITERS = 24
FOUNDERS = Founders()


async def test_a_block_is_decoded_once_for_all_who_wait(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    decoded: Counter[Any] = Counter()

    def decode(kind: Any, *rest: Any) -> Any:
        decoded[kind] += 1
        return schema.decode(kind, *rest)

    monkeypatch.setattr(stored, "schema", type("Counting", (), {"decode": staticmethod(decode)}))
    async with FOUNDERS.open_chain(tmp_path / "chain") as chain:
        backend = ChainBackend(chain)
        pays = [
            FOUNDERS.transaction(chain, ALICE, Transfer(BOB.address, Amount(1 + n)), nonce=n)
            for n in range(WAITERS)
        ]
        found = []

        async def ask(place: int) -> None:
            status = await wait.handle(
                Service(backend, backend.feed), WaitTransaction(pays[place].id)
            )
            found.append((place, status.transaction.body, status.state))

        async with trio.open_nursery() as nursery:
            for place in range(WAITERS):
                nursery.start_soon(ask, place)
            await trio.testing.wait_all_tasks_blocked()
            block = await FOUNDERS.build(chain, chain.tip.hash, *pays)
            await chain.finalize([block.hash], FOUNDERS.certify(chain, block))
            backend.feed.skip()
        assert sorted(found) == [
            (place, each.body, TransactionState.FINALIZED) for place, each in enumerate(pays)
        ]
        assert (decoded[Block], decoded[BlockOutcome]) == (1, 1)


async def test_shared_reads_keep_the_last_and_look_again_for_what_was_absent() -> None:
    present, asked = {1: "a", 2: "b", 3: "c"}, []

    def read(key: int) -> str | None:
        asked.append(key)
        return present.get(key)

    reads = SharedReads(read, 2)
    assert [await reads.get(key) for key in (1, 1, 4, 4, 1, 2, 3, 1)] == [
        *("a", "a", None, None),
        *("a", "b", "c", "a"),
    ]
    assert asked == [1, 4, 4, 2, 3, 1]
