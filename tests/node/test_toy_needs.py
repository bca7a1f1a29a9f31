"""A node keeps, accepts and guards what a chapter declares, without knowing the chapter."""

from contextlib import asynccontextmanager, closing
from dataclasses import replace

import pytest

from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.ledger.chapters import CLOSED_EDITIONS, FIRST_EDITIONS
from p2p_aios.node.archivist import Archivist
from p2p_aios.node.chain.keeping import kept_history
from p2p_aios.node.chain.local_chain import open_chain
from p2p_aios.rpc.guests.standing import Standings
from p2p_aios.solo.chain import Solo
from p2p_aios.storage.blobs import BlobStore
from p2p_aios.store.chain import ChainStore
from p2p_aios.store.writer import SerialWriter
from p2p_aios.types.activation import Edition
from p2p_aios.types.genesis import chain_id
from p2p_aios.types.membership import DecideMembership
from p2p_aios.types.retention import BlobRole
from tests.rpc.world import ALICE, GENESIS, VALIDATOR
from tests.sources import nodes_of, python_files, shown
from tests.toy.greetings import NAME, AnswerGreeting, Greet, GreetingParameters
from tests.toy.program import BOOK

EDITION = Edition(NAME, 1, schema.encode(GreetingParameters(5)))
ANSWER = VALIDATOR, AnswerGreeting(ALICE.address)
LATE = 10**6
ABOUT_TASKS = (
    *("ledger/learning/", "node/work"),
    *("types/learning", "types/blob_checks.py", "types/shared_noise.py", "types/workload.py"),
    *("cli/", "sdk/inputs.py", "rpc/methods/compute.py", "solo/contracts.py"),
)
"""The rules of tasks and their duties, their types, and the clients that make or send a task."""


@asynccontextmanager
async def open_toy(folder, *editions):
    genesis = replace(GENESIS, chapters=tuple(sorted(editions, key=lambda each: each.chapter)))
    with (
        ChainStore.open(folder / "chain", chain_id(genesis), sync=False) as store,
        closing(BlobStore(folder / "blobs", blob_bytes_max=9)) as blobs,
    ):
        yield Solo(await open_chain(genesis, store, SerialWriter(), BOOK), blobs, VALIDATOR)


@pytest.fixture
async def solo(tmp_path):
    async with open_toy(tmp_path, *FIRST_EDITIONS, EDITION) as opened:
        yield opened


async def test_its_blobs_are_kept_also_those_from_before_a_start(solo):
    first, second, _ = (solo.blobs.put(blob, until=1) for blob in (b"1", b"2", b"other"))
    await solo.act((ALICE, Greet("hello", first)))
    assert [blob.role for blob in (await solo.retention([first])).blobs] == [BlobRole.MODEL]
    for step in (ANSWER, (ALICE, Greet("again", second)), ANSWER):
        await solo.act(step)
    Archivist(solo.chain, solo.blobs).collect(LATE)
    assert set(solo.blobs) == {first, second}


async def test_its_accounts_may_upload_while_their_work_is_open(solo):
    standings = Standings(solo, BOOK)
    for step, holders in (((ALICE, Greet("hello")), [ALICE.address]), (ANSWER, [])):
        await solo.act(step)
        assert list((await standings.open_seats()).seats.values()) == holders
        assert (await standings.find(ALICE.address)).is_bonded == bool(holders)


async def test_its_lasting_actions_outlive_the_history(solo):
    history = kept_history(1, solo.chain.params, BOOK)
    for step, is_lasting in (((ALICE, Greet("hello")), True), (ANSWER, False)):
        await solo.transactions.submit_own(*step)
        (raw,) = (await solo.finalize()).block.transactions
        assert history.is_lasting(raw) == is_lasting


async def test_a_closed_network_guards_its_actions(tmp_path):
    async with open_toy(tmp_path, *CLOSED_EDITIONS, EDITION) as solo:
        with pytest.raises(Invalid, match=r"not_admitted.*only its members can greet"):
            await solo.act((ALICE, Greet("hello")))
        await solo.act((VALIDATOR, DecideMembership((ALICE.address,), True)))
        await solo.act((ALICE, Greet("hello")))


async def test_it_is_not_asked_before_the_chain_follows_it(tmp_path):
    async with open_toy(tmp_path, *FIRST_EDITIONS) as solo:
        (blob,) = (await solo.retention([solo.blobs.put(b"1", until=1)])).blobs
        assert blob.role is BlobRole.OTHER
        assert not (await Standings(solo, BOOK).open_seats()).accounts


def files_that_name(word, *folders):
    """In imports or as an attribute."""
    return {
        shown(path).removeprefix("p2p_aios/")
        for path in python_files(*folders)
        if word in path.read_text()
        for node in nodes_of(path)
        for field in ("name", "module", "attr")
        if word in (getattr(node, field, None) or "").split(".")
    }


@pytest.mark.xdist_group("sources")
def test_only_code_about_tasks_names_their_action():
    naming = files_that_name("SubmitTask", "p2p_aios")
    assert "ledger/learning/chapter.py" in naming
    assert not {name for name in naming if not name.startswith(ABOUT_TASKS)}


@pytest.mark.xdist_group("sources")
def test_what_keeps_and_guards_imports_nothing_of_learning():
    general = ("node/archiv", "node/chain/", "node/peers/", "node/pool/", "storage/", "store/")
    general += ("rpc/guests/", "rpc/accounts/", "ledger/membership/", "mempool/")
    naming = files_that_name("learning", "p2p_aios")
    assert "ledger/chapters.py" in naming
    assert not {name for name in naming if name.startswith(general)}
