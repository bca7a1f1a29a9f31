"""Deals for stored objects, on a chain in memory whose providers confirm whatever they get."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
from io import BytesIO
from pathlib import Path

import pytest
import trio

from p2p_aios.cli.shell.session import open_session
from p2p_aios.cli.storage.commands import _object_row
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid
from p2p_aios.ledger.storage.queries import ListSearching, list_searching
from p2p_aios.sdk import Client
from p2p_aios.sdk.storage import StorageClient, deals
from p2p_aios.sdk.storage.deals import choose_code, find_deals
from p2p_aios.sdk.storage.node_store import NodeStore, open_readable
from p2p_aios.solo.chain import Solo
from p2p_aios.storage.objects.encoding import ObjectEncoder
from p2p_aios.storage.objects.keys import OwnerKeys, wrap
from p2p_aios.storage.objects.transfer import put_object
from p2p_aios.types.compute import JobKind, RegisterWorker
from p2p_aios.types.grants import Grant, GrantFile
from p2p_aios.types.money import Transfer
from p2p_aios.types.storage import PRICED_LEAVES, ConfirmColumn, OfferStorage
from p2p_aios.units import AIOS, Address, Amount, Cid
from tests.rpc.serving import serving
from tests.rpc.world import (
    ALICE,
    BOB,
    GENESIS,
    TASK,
    VALIDATOR,
    WORKER,
    await_histories,
    keeping_histories,
)

PROVIDER_KEYS = [KeyPair.from_secret(bytes((n,)) * 32) for n in range(50, 54)]
PROVIDERS = {key.address: key for key in PROVIDER_KEYS}
BLOCK_S = 0.02


@asynccontextmanager
async def open_market(folder: Path) -> AsyncIterator[NodeStore]:
    async with (
        serving() as served,
        keeping_histories(served.backend, folder),
        Client(served.url) as client,
        trio.open_nursery() as nursery,
    ):
        open_session(served.url, is_json=True)
        backend = served.backend
        await offer_storage(backend)
        await await_histories(backend)
        nursery.start_soon(play_providers, backend, client)
        yield NodeStore(client)
        nursery.cancel_scope.cancel()


async def offer_storage(backend: Solo) -> None:
    gifts = [(ALICE, Transfer(address, Amount(20 * AIOS))) for address in PROVIDERS]
    await backend.act(*gifts)
    offers = OfferStorage(ALICE.address, PRICED_LEAVES, Amount(1000), Amount(10 * AIOS))
    await backend.act(*((key, offers) for key in PROVIDERS.values()))


async def play_providers(
    backend: Solo, client: Client, is_due: Callable[[], bool] = lambda: True
) -> None:
    """Make blocks, and confirm each column that a provider was drawn for.

    is_due: whether to make a block although no deal and no transaction waits.
    """
    while True:
        searching = await client.read(list_searching, ListSearching())
        for deal in searching:
            for number, column in enumerate(deal.columns):
                if column.heir is not None:
                    action = ConfirmColumn(deal.id, number)
                    await backend.transactions.submit_own(PROVIDERS[column.heir], action)
        if searching or backend.waiting or is_due():
            await backend.finalize()
        await trio.sleep(BLOCK_S)


async def test_a_file_is_paid_for_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(deals, "POLL_S", BLOCK_S)
    (tmp_path / "a.txt").write_bytes(b"content")
    async with open_market(tmp_path / "index") as store:
        with trio.fail_after(120):
            told = await StorageClient(store.client, ALICE).put(tmp_path / "a.txt", days=0.01)
            (deal,) = await find_deals(store.client, ALICE.address)
            assert (deal.stored, len(deal.columns), deal.needed) == (4, 4, 2)
            assert deal.id == told.deal
            assert await store.list_objects() == [], "the providers have it now"
            again = await StorageClient(store.client, ALICE).put(tmp_path / "a.txt", days=0.02)
            assert again.deal == told.deal, "the same deal, for longer"
            (longer,) = await find_deals(store.client, ALICE.address)
            assert longer.end > deal.end
            (listed,) = map(_object_row, await StorageClient(store.client, ALICE).objects())
            assert (listed["name"], listed["state"]) == ("a.txt", "4 of 4 columns")
            assert 0.01 < listed["days_left"] < 0.03


async def test_an_order_that_is_repeated_at_once_is_paid_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Somebody interrupts a command while its order is not final, and starts it again."""
    monkeypatch.setattr(deals, "POLL_S", BLOCK_S)
    async with open_market(tmp_path / "index") as store:
        encoder = ObjectEncoder(OwnerKeys(ALICE), choose_code(len(PROVIDERS)))
        stored = await put_object(store, encoder, BytesIO(b"content"), "a.txt")
        found = []

        async def order() -> None:
            found.append(
                await deals.order_deal(
                    store.client, ALICE, stored.cid, stored.map, 2, lambda *_: None
                )
            )

        with trio.fail_after(120):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(order)
                nursery.start_soon(order)
        (deal,) = await find_deals(store.client, ALICE.address)
        assert found == [deal.id, deal.id]


async def test_a_revoked_reader_loses_the_file_and_others_keep_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(deals, "POLL_S", BLOCK_S)
    (tmp_path / "a.txt").write_bytes(b"content")
    async with open_market(tmp_path / "index") as store:
        with trio.fail_after(120):
            told = await StorageClient(store.client, ALICE).put(tmp_path / "a.txt", days=0.01)
            cid, deal = told.cid, told.deal
            key = (await open_readable(store, cid, ALICE)).key
            grants = tuple(
                Grant(reader.public_key, wrap(key, reader.public_key)) for reader in (BOB, WORKER)
            )
            await store.client.send_and_wait(ALICE, GrantFile(deal, grants))
            assert await (await open_readable(store, cid, BOB)).read(0, 9) == b"content"

            renewed = await StorageClient(store.client, ALICE).revoke(cid, [BOB.address])
            (left,) = await find_deals(store.client, ALICE.address)
            assert (left.map, left.id != deal) == (renewed, True)
            assert await (await open_readable(store, renewed, WORKER)).read(0, 9) == b"content"
            for name in (cid, renewed):
                with pytest.raises(Invalid, match="object_locked"):
                    await open_readable(store, name, BOB)


async def test_a_delegate_gives_the_key_to_drawn_workers_only(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(deals, "POLL_S", BLOCK_S)
    delegate = PROVIDER_KEYS[0]
    (tmp_path / "a.txt").write_bytes(b"content")
    async with open_market(tmp_path / "index") as store, trio.open_nursery() as nursery:
        with trio.fail_after(120):
            told = await StorageClient(store.client, ALICE).put(tmp_path / "a.txt", days=0.01)
            cid, deal = told.cid, told.deal
            key = (await open_readable(store, cid, ALICE)).key
            bond = GENESIS.params.worker_bond_min
            offer = RegisterWorker(VALIDATOR.address, 2, (JobKind.TRAIN,), bond, (ALICE.address,))
            await store.client.send_and_wait(WORKER, offer)
            slow = replace(TASK, commit_blocks=1000)
            task = await store.client.sender(ALICE).send(slow)
            await store.client.wait(task)
            own = Grant(delegate.public_key, wrap(key, delegate.public_key), task)
            await store.client.send_and_wait(ALICE, GrantFile(deal, (own,)))
            with pytest.raises(Invalid, match="object_locked"):
                await open_readable(store, cid, WORKER)

            served, seen = trio.open_memory_channel[Address](9)
            tell = partial(tell_worker, served)
            nursery.start_soon(StorageClient(store.client, delegate).delegate, [cid], tell)
            assert await seen.receive() == WORKER.address
            assert await (await open_readable(store, cid, WORKER)).read(0, 9) == b"content"
            with pytest.raises(Invalid, match="object_locked"):
                await open_readable(store, cid, BOB)
        nursery.cancel_scope.cancel()


def tell_worker(served: trio.MemorySendChannel[Address], _: Cid, worker: Address) -> None:
    served.send_nowait(worker)


async def test_a_file_is_kept_longer_if_too_many_others_end_at_the_same_time(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(deals, "POLL_S", BLOCK_S)
    async with open_market(tmp_path / "index") as store:
        epoch_blocks = (await store.client.params()).epoch_blocks
        places = 4 / (3 * epoch_blocks // 4)
        monkeypatch.setattr("p2p_aios.ledger.storage.deals.ENDINGS_PER_BLOCK", places)
        for name in ("a", "b"):
            (tmp_path / name).write_text(name)
            await StorageClient(store.client, ALICE).put(tmp_path / name, days=0.1)
        first, second = await find_deals(store.client, ALICE.address)
    assert first.end < second.end


@pytest.mark.parametrize(
    ("providers", "code"), [(3, (2, 3)), (4, (2, 4)), (6, (3, 6)), (9, (4, 7))]
)
def test_a_small_network_has_fewer_columns(providers: int, code: tuple[int, int]) -> None:
    chosen = choose_code(providers)
    assert (chosen.needed, chosen.count) == code


def test_a_file_needs_three_providers() -> None:
    with pytest.raises(Invalid, match="providers_few"):
        choose_code(2)
