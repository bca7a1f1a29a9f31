"""`state.range`: the state at any kept height, in pieces that a light client puts together."""

import time
from collections.abc import AsyncIterator, Callable
from dataclasses import replace
from pathlib import Path

import pytest
import trio

from p2p_aios.codec import schema
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.compute.records import WORKERS
from p2p_aios.node.chain.local_chain import Chain
from p2p_aios.rpc.chain import stored
from p2p_aios.sdk import Client
from p2p_aios.sdk.ranges import read_range
from p2p_aios.trie.codec import state_path
from p2p_aios.trie.ranges import FIRST_PATH
from p2p_aios.types.action import Action
from p2p_aios.types.compute import JobKind, RegisterWorker, RetireWorker
from p2p_aios.types.money import Transfer
from p2p_aios.types.proof import RANGE_BYTES_MAX, StateRange, StateRecord
from p2p_aios.units import ZERO_HASH, Amount, Hash, Height
from tests.ledger.world import WORKER_BOND
from tests.node.chain_backend import ChainBackend
from tests.node.founders import ALICE, Founders, key
from tests.rpc.serving import serving

FOUNDERS = Founders(timestamp_ms=int(time.time() * 1000))
KEPT = 4
PAYMENTS = [Transfer(key(f"payee {number}").address, Amount(1)) for number in range(5)]
Content = dict[bytes, bytes]


@pytest.fixture
async def chain(tmp_path: Path) -> AsyncIterator[Chain]:
    async with FOUNDERS.open_chain(tmp_path / "chain", keep_blocks=KEPT) as opened:
        yield opened


async def grow(chain: Chain, *actions: Action) -> dict[int, Content]:
    """A block for each action of ALICE; the whole state after it, by height."""
    states = {}
    for action in actions:
        await FOUNDERS.extend(chain, FOUNDERS.transaction(chain, ALICE, action))
        with chain.snapshot() as snapshot:
            states[chain.tip.height] = dict(snapshot.state_items())
    return states


async def read_state(client: Client, height: int, limit: int) -> Content:
    (block,) = await client.blocks(Height(height), 1)
    found: Content = {}
    for contributions in (False, True):
        following: bytes | None = FIRST_PATH
        while following is not None:
            records, following = await read_range(
                client, block.header, following, limit, contributions=contributions
            )
            assert 0 < len(records) <= limit
            assert not found.keys() & dict(records).keys()
            found |= dict(records)
    return found


async def test_every_kept_state_is_read_whole(chain: Chain) -> None:
    """Also one with a worker that the last state has no record of any more."""
    offer = RegisterWorker(FOUNDERS.validators[0].address, 1, (JobKind.TRAIN,), WORKER_BOND)
    states = await grow(chain, *PAYMENTS, offer, PAYMENTS[0], RetireWorker())
    tip = chain.tip.height
    kept = range(tip - KEPT, tip + 1)
    assert WORKERS.prefix + ALICE.address in states[tip - 1].keys() - states[tip].keys()
    async with (
        serving(backend=ChainBackend(chain)) as served,  # type: ignore[arg-type]
        Client(served.url, checked=FOUNDERS.genesis) as client,
    ):
        for height in kept:
            assert await read_state(client, height, 7) == states[height]
        assert await read_state(client, tip, 4096) == states[tip]
        for height, code in ((1, "height_pruned"), (tip + 1, "unknown_block")):
            with pytest.raises((Unavailable, Invalid)) as caught:
                await client.request("state.range", StateRange, height=height)
            assert caught.value.code == code


Lie = Callable[[StateRange], StateRange]


def without(found: StateRange, at: int) -> StateRange:
    return replace(found, records=found.records[:at] + found.records[at + 1 :])


def added(found: StateRange) -> StateRange:
    records = (*found.records, StateRecord(b"\x02" + bytes(20), b"\x82\x01\x00"))
    return replace(found, records=tuple(sorted(records, key=lambda each: state_path(each.key))))


LIES: dict[str, Lie] = {
    "nothing": lambda found: replace(found, records=()),
    "no proof": lambda found: replace(found, nodes=()),
    "one less": lambda found: without(found, 2),
    "one more": added,
}


@pytest.mark.parametrize("name", LIES)
async def test_no_altered_range_passes(chain: Chain, name: str) -> None:
    class Liar(ChainBackend):
        async def state_range(
            self, height: Height, first: Hash | None, limit: int, contributions: bool = False
        ) -> StateRange:
            return LIES[name](await super().state_range(height, first, limit, contributions))

    await grow(chain, *PAYMENTS[:2])
    async with (
        serving(backend=Liar(chain)) as served,  # type: ignore[arg-type]
        Client(served.url, checked=FOUNDERS.genesis) as client,
    ):
        with pytest.raises(Invalid) as caught:
            await read_state(client, 2, 9)
        assert caught.value.code.startswith("proof_")


async def test_answers_are_bounded(chain: Chain) -> None:
    """By what a range holds: the largest record fits, so the bound is never exceeded."""
    await grow(chain, PAYMENTS[0])
    found = await ChainBackend(chain).state_range(Height(1), ZERO_HASH, 4096)
    largest = StateRecord(bytes(64), bytes(1 << 18))
    schema.decode(StateRecord, schema.encode(largest), 1 << 20)
    assert len(largest.key) + len(largest.value) <= RANGE_BYTES_MAX
    assert sum(len(each.key) + len(each.value) for each in found.records) <= RANGE_BYTES_MAX


async def test_few_ranges_are_read_at_once(chain: Chain, monkeypatch: pytest.MonkeyPatch) -> None:
    """However many clients ask: the others' requests share the interpreter with the threads."""
    running: list[None] = []
    seen: list[int] = []

    def read_slowly(*_: object) -> None:
        running.append(None)
        seen.append(len(running))
        time.sleep(0.01)
        running.pop()

    monkeypatch.setattr(stored, "read_range", read_slowly)
    backend = ChainBackend(chain)
    async with trio.open_nursery() as nursery:
        for _ in range(8):
            nursery.start_soon(backend.state_range, Height(0), None, 1)
    assert len(seen) == 8
    assert max(seen) <= stored.RANGE_READS_MAX
