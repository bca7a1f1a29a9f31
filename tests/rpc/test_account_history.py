"""The histories of accounts: compared with a naive reading of the whole chain, whatever happens to
the index."""

import json
import random
import shutil
import subprocess
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest
import trio

from p2p_aios.codec import cbor, schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.keys import KeyPair, address_of, format_address
from p2p_aios.errors import AiosError, Unavailable
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.money.queries import GetAccount, get_account
from p2p_aios.rpc.accounts import histories as module
from p2p_aios.rpc.accounts.index import ATTEMPTS_MAX, NO_BLOCKS, Coverage, open_index
from p2p_aios.rpc.chain.projection import decode_transaction
from p2p_aios.sdk.client import Client
from p2p_aios.solo.chain import Solo
from p2p_aios.store.snapshot import BLOCKS, HEIGHTS, OUTCOMES, height_key
from p2p_aios.store.transaction import Writer
from p2p_aios.types.action import Action
from p2p_aios.types.block import block_hash
from p2p_aios.types.compute import JobKind, RetireWorker, SubmitJob
from p2p_aios.types.history import BLOCK_EVENTS_FIRST, HistoryEntry, HistoryPlace
from p2p_aios.types.money import Transfer
from p2p_aios.units import AIOS, Address, Amount, Hash, Height
from tests.rpc.serving import serving
from tests.rpc.world import (
    ALICE,
    BOB,
    GENESIS,
    OWNER,
    TASK,
    VALIDATOR,
    WORKER,
    await_histories,
    keeping_histories,
    make_blocks,
    open_tasks,
    open_world,
    settle_round,
)
from tests.waiting import wait_until_idle

ACCOUNTS = [key.address for key in (ALICE, BOB, OWNER, VALIDATOR, WORKER)]
NOBODY = Address(bytes(20))
NOWHERE = Hash(b"?" * 32)


def random_action(chance: random.Random, sender: KeyPair) -> Action:
    match chance.randrange(6):
        case 0:
            payment = Amount(chance.randrange(AIOS))
            model = cid_of(b"model")
            return SubmitJob(JobKind.TRAIN, (model,), cbor.encode([]), payment, 2)
        case 1 if sender is WORKER:
            return RetireWorker()  # the second one in a block fails
        case _:
            # To oneself, too.
            return Transfer(chance.choice(ACCOUNTS), Amount(chance.randrange(AIOS)))


async def live(solo: Solo, chance: random.Random, blocks: int) -> None:
    """Make blocks with random transactions."""
    for _ in range(blocks):
        for _ in range(chance.choice((0, 1, 4))):
            sender = chance.choice((ALICE, BOB, WORKER))
            try:
                await solo.transactions.submit_own(sender, random_action(chance, sender))
            except AiosError:
                continue  # Bob has no coins, or there is nothing to retire
        await solo.finalize()


async def read_naively(solo: Solo, account: Address) -> list[HistoryPlace]:
    """Look for the address in the text of everything that has happened."""
    text, vocabulary = format_address(account), RULEBOOK.vocabulary
    places = []
    for height in range(1, await solo.height() + 1):
        final, outcome = await solo.block_at(Height(height)), await solo.outcome_at(Height(height))
        assert final is not None
        assert outcome is not None
        for index, raw in enumerate(final.block.transactions):
            body, receipt = decode_transaction(raw, vocabulary).body, outcome.receipts[index]
            shown = json.dumps([schema.to_json(body.action), schema.to_json(receipt)])
            is_named = receipt.code == "ok" and text in shown
            if is_named or address_of(body.sender) == account:
                places.append(HistoryPlace(Height(height), index))
        for index, event in enumerate(outcome.events, BLOCK_EVENTS_FIRST):
            if text in json.dumps(schema.to_json(event)):
                places.append(HistoryPlace(Height(height), index))
    return places[::-1]


async def read_pages(solo: Solo, account: Address, limit: int = 7) -> list[HistoryEntry]:
    """The whole history, when the index has caught up."""
    entries: list[HistoryEntry] = []
    await await_histories(solo)
    while True:
        before = entries[-1].place if entries else None
        page = await solo.history(account, before, limit)
        assert page.first == 1
        entries += page.entries
        if len(page.entries) < limit:
            return entries


async def check(solo: Solo) -> None:
    """The histories are complete, and add up to the balances."""
    given = {account.address: account.balance for account in GENESIS.accounts}
    for account in ACCOUNTS:
        entries = await read_pages(solo, account)
        assert [entry.place for entry in entries] == await read_naively(solo, account)
        change = sum(entry.received - entry.spent - entry.fee for entry in entries)
        view = await solo.read(get_account, GetAccount(account))
        assert view is not None
        assert given.get(account, 0) + change == view.balance
    assert await read_pages(solo, NOBODY) == []


@pytest.mark.parametrize("seed", range(3))
async def test_it_is_complete_and_adds_up(
    seed: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Also when it goes to disk in the middle, and after restarts."""
    monkeypatch.setattr(module, "UNWRITTEN_BLOCKS_MAX", 16)
    chance = random.Random(seed)
    async with open_world() as solo:
        (task,) = await open_tasks(solo, TASK)
        async with keeping_histories(solo, tmp_path / "index"):
            await settle_round(solo, task, 0)
            await live(solo, chance, 30)
            await check(solo)
        await live(solo, chance, 30)  # an epoch ends
        async with keeping_histories(solo, tmp_path / "index"):
            await check(solo)
            await live(solo, chance, 5)
            await check(solo)


def delete(folder: Path) -> None:
    shutil.rmtree(folder)


def truncate(folder: Path) -> None:
    with (folder / "data.mdb").open("r+b") as file:
        file.truncate(3 * 4096)


def overwrite(folder: Path) -> None:
    (folder / "data.mdb").write_bytes(b"something else" * 4096)


def replace_by_file(folder: Path) -> None:
    shutil.rmtree(folder)
    folder.write_text("not a folder")


def belong_to_another_chain(folder: Path) -> None:
    with open_index(folder) as index:
        index.extend(
            [(ALICE.address, HistoryPlace(Height(2), 0))], Coverage(Height(1), Height(9), NOWHERE)
        )


def end_processes(folder: Path) -> None:
    (folder / "attempts").write_bytes(b"." * ATTEMPTS_MAX)


@pytest.mark.parametrize(
    "harm",
    [delete, truncate, overwrite, replace_by_file, belong_to_another_chain, end_processes],
    ids=lambda harm: harm.__name__,
)
async def test_an_index_that_cannot_be_used_is_made_again(
    harm: Callable[[Path], None], tmp_path: Path
) -> None:
    folder = tmp_path / "index"
    async with open_world() as solo:
        await live(solo, random.Random(1), 20)
        async with keeping_histories(solo, folder):
            await check(solo)
        harm(folder)
        async with keeping_histories(solo, folder):
            await check(solo)
        with open_index(folder) as index:
            assert index.coverage == NO_BLOCKS, "so few blocks do not go to disk"


async def test_an_entry_that_leads_nowhere_is_never_shown(tmp_path: Path) -> None:
    """The index is made again as soon as a client finds it."""
    folder = tmp_path / "index"
    async with open_world() as solo:
        await live(solo, random.Random(2), 20)
        block = await solo.block_at(Height(20))
        assert block is not None
        last = Coverage(Height(1), Height(20), block_hash(block.block.header))
        with open_index(folder) as index:
            index.extend([(NOBODY, HistoryPlace(Height(3), 0))], last)
        async with keeping_histories(solo, folder):
            with pytest.raises(Unavailable, match="history_unready"):
                await read_pages(solo, NOBODY)
            await check(solo)


async def test_it_works_without_its_folder_until_the_next_start(tmp_path: Path) -> None:
    folder = tmp_path / "index"
    async with open_world() as solo:
        async with keeping_histories(solo, folder):
            await live(solo, random.Random(3), 10)
            await check(solo)
            shutil.rmtree(folder)
            await live(solo, random.Random(4), 10)
            await check(solo)
        async with keeping_histories(solo, folder):
            await check(solo)


def forget_blocks(solo: Solo, last: int) -> None:
    """As a node would that keeps only the newest blocks."""
    keys = [height_key(height) for height in range(1, last + 1)]
    for table in (BLOCKS, OUTCOMES):
        solo.chain.store._write(partial(Writer.delete_each, table=table, keys=keys))


async def test_it_tells_from_which_block_on_it_is_complete(tmp_path: Path) -> None:
    """The node no longer has the first blocks."""
    async with open_world() as solo:
        await solo.act((ALICE, Transfer(BOB.address, Amount(AIOS))))
        await make_blocks(solo, 3)
        (kept,) = await solo.act((ALICE, Transfer(BOB.address, Amount(AIOS))))
        forget_blocks(solo, 3)
        async with keeping_histories(solo, tmp_path / "index"):
            await await_histories(solo)
            found = await solo.history(BOB.address, None, 10)
        assert [entry.transaction for entry in found.entries] == [kept]
        assert (found.first, found.last) == (4, 5)


async def test_the_index_of_work_outlives_the_blocks_of_the_last_write(tmp_path: Path) -> None:
    """A node may keep fewer blocks than the index of accounts holds in memory."""
    folder = tmp_path / "index"
    async with open_world() as solo:
        await solo.act((ALICE, Transfer(BOB.address, Amount(AIOS))))
        first = solo.chain.tip.hash
        with open_index(folder) as index:
            place = HistoryPlace(Height(1), 0)
            index.extend([(BOB.address, place)], Coverage(Height(1), Height(1), first))
        await make_blocks(solo, 3)
        (kept,) = await solo.act((ALICE, Transfer(BOB.address, Amount(AIOS))))
        async with keeping_histories(solo, folder) as histories:
            await await_histories(solo)
            while (await histories.work.totals(None)).blocks.last < 5:
                pass
        forget_blocks(solo, 3)
        solo.chain.store._write(partial(Writer.delete_each, table=HEIGHTS, keys=[first]))
        async with keeping_histories(solo, folder) as histories:
            await await_histories(solo)
            assert (await histories.work.totals(None)).blocks.first == 1
            found = await solo.history(BOB.address, None, 10)
        assert [entry.transaction for entry in found.entries] == [kept]
        assert (found.first, found.last) == (4, 5)


async def test_a_node_without_an_index_says_so() -> None:
    async with serving() as served:
        address = format_address(ALICE.address)
        _, code = await served.refusal("account.history", {"address": address})
        assert code == "history_off"


async def test_clients_read_it_in_pages(tmp_path: Path) -> None:
    async with open_world() as solo, keeping_histories(solo, tmp_path / "index"):
        sent = []
        for units in range(1, 6):
            sent += await solo.act((ALICE, Transfer(BOB.address, Amount(units))))
        await await_histories(solo)
        async with serving(backend=solo) as served, Client(served.url) as client:
            newest = await client.history(BOB.address, limit=3)
            older = await client.history(BOB.address, newest.entries[-1].place)
            found = [*newest.entries, *older.entries]
            assert [entry.transaction for entry in found] == sent[::-1]
            first = found[-1]
            assert (first.what, first.received, first.spent, first.fee) == ("Transferred", 1, 0, 0)
            assert first.other == ALICE.address
            (mine,) = (await client.history(ALICE.address, limit=1)).entries
            assert (mine.received, mine.spent, mine.other) == (0, 5, BOB.address)
            assert mine.fee > 0


@pytest.mark.slow
async def test_a_process_that_is_killed_leaves_a_good_index(tmp_path: Path) -> None:
    """As the RPC process: it reads the chain of another process, and is killed at any moment."""
    folder, chance = tmp_path / "index", random.Random(5)
    async with open_world() as solo:
        await live(solo, chance, 150)
        folders = map(str, (solo.chain.store.folder, folder))
        command = [sys.executable, "-m", "tests.rpc.indexer", *folders]
        for _ in range(4):
            process = await trio.lowlevel.open_process(command, stdout=subprocess.PIPE)
            assert process.stdout is not None
            assert await process.stdout.receive_some(1) == b"."
            await trio.sleep(chance.random() / 10)
            process.kill()
            await process.wait()
            with open_index(folder) as index:
                assert index.coverage.last > 0
        async with keeping_histories(solo, folder):
            await check(solo)


async def test_a_client_sees_the_blocks_that_did_not_wake_the_index(tmp_path, monkeypatch):
    monkeypatch.setattr(module, "CATCH_UP_S_MAX", 60.0)
    async with open_world() as solo, keeping_histories(solo, tmp_path / "index") as histories:
        await await_histories(solo)
        await wait_until_idle()
        await live(solo, random.Random(0), 3)
        await wait_until_idle()
        assert histories._coverage.last == 0
        assert (await solo.history(ALICE.address, None, 1)).last == await solo.height() > 0
