"""A contributor that has only the RPC: it finds its duties, and no node can do more than delay it.

The chain is in this process. Bad nodes are real servers in front of it, with one fault each.
"""

import subprocess
import time
from contextlib import AsyncExitStack, aclosing, asynccontextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest
import trio

from compute.contributor.orders import ProvenOrders
from compute.contributor.standalone import contact, errands, place, watch
from compute.contributor.trust import TRUSTED, ChainSource, read_trusted
from compute.exact.parameters import write_parameters
from compute.exact.shard import make_shard, write_shard
from compute.models.initial import initial_parameters
from compute.models.local_data import LocalData, save_local_data
from compute.sdk.contributing import Consent, contribute
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.errors import Invalid
from p2p_aios.ledger.chapters import CLOSED_EDITIONS
from p2p_aios.ledger.compute.records import JobStatus
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.ledger.lookup import read_account, read_job, read_worker
from p2p_aios.ledger.registry.records import CHAIN
from p2p_aios.node.genesis import ValidatorKeys, make_genesis
from p2p_aios.rpc.chain.feed import Feed
from p2p_aios.sdk.checkpoint import renew_checkpoint
from p2p_aios.sdk.proofs import trust_genesis
from p2p_aios.solo.chain import Solo, open_solo
from p2p_aios.solo.rounds import find_round
from p2p_aios.system.children import PYTHON
from p2p_aios.types.compute import EvaluateArguments, JobKind, SubmitJob
from p2p_aios.types.learning import CommitUpdate
from p2p_aios.types.membership import DecideMembership
from p2p_aios.types.money import Transfer
from p2p_aios.types.transaction import Transaction, transaction_id
from p2p_aios.units import AIOS, ZERO_HASH, Amount, Millis
from tests.rpc.serving import DEFAULT, serving
from tests.rpc.world import ALICE, GENESIS, OWNER, PEER, TASK, VALIDATOR, WORKER, register_worker

CAROL = KeyPair.from_secret(b"\x33" * 32)
BASE = write_parameters(initial_parameters(TASK.model, b"base"))
ROWS = LocalData(np.random.default_rng(0).random((128, 64), np.float32), np.arange(128) % 10)
LONG = {"commit_blocks": 1000, "reveal_blocks": 1000, "attest_blocks": 1000}


@pytest.fixture(autouse=True)
def hurry(monkeypatch):
    monkeypatch.setattr(watch, "LOOK_S", 0.1)
    monkeypatch.setattr(contact, "PATIENCE_S", 0.5)
    monkeypatch.setattr(place, "RETRY_S", 0.05)


def hurry_errands(monkeypatch):
    """A site soon sees what its owner has decided. The search for seats and jobs that no event has
    named keeps its usual pace, or it would ask for a third of all proofs."""
    monkeypatch.setattr(errands, "watch", SimpleNamespace(**vars(watch) | {"LOOK_S": 0.3}))


class FaultyNode:
    """The backend of a node. It is honest until a test sets one of its methods."""

    def __init__(self, solo):
        self._solo = solo

    def __getattr__(self, name):
        return getattr(self._solo, name)


@dataclass
class Rig:
    solo: Solo
    first: FaultyNode
    urls: list[str]
    folder: Path

    @asynccontextmanager
    async def contributing(self, key=CAROL, urls=None):
        consent = Consent(submitters=frozenset({ALICE.address}), is_private_only=False)
        files = (self.folder / "mine.npz", self.folder / "worker")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(partial(contribute, urls or self.urls, key, *files, consent=consent))
            await self.until(lambda: self.read(read_worker, key.address))
            yield
            nursery.cancel_scope.cancel()

    def read(self, find, key):
        with self.solo.chain.state() as state:
            return find(state, key)

    async def until(self, condition, pause_s=0.05):
        """Make blocks until it holds."""
        with trio.fail_after(150):
            while not (found := condition()):
                await self.solo.finalize()
                await trio.sleep(pause_s)
        return found

    async def submit(self, **changes):
        task = replace(TASK, base=cid_of(BASE), rounds=1, **LONG | changes)
        return (await self.solo.act((ALICE, task)))[0]

    def seat(self, task):
        found = find_round(self.solo, task, 0)
        return found and next(seat for seat in found.seats if seat.worker == CAROL.address)

    async def until_seat(self, task, field):
        return await self.until(lambda: getattr(self.seat(task), field, None))


def follow_the_clock(solo):
    """Its blocks get the real time, because a contributor judges their age."""
    next_slot = solo.next_slot

    def slot_of_now():
        now_ms = max(time.time_ns() // 10**6, solo.chain.tip.timestamp_ms + 1)
        return replace(next_slot(), timestamp_ms=Millis(now_ms))

    solo.next_slot = slot_of_now


@asynccontextmanager
async def open_rig(folder, has_events=True, age_days=0, rpc=DEFAULT, **changes):
    born_ms = time.time_ns() // 10**6 - age_days * 86_400_000
    save_local_data(folder / "mine.npz", ROWS)
    async with AsyncExitStack() as stack:
        genesis = replace(GENESIS, timestamp_ms=Millis(born_ms), **changes)
        solo = await stack.enter_async_context(open_solo(genesis, VALIDATOR))
        follow_the_clock(solo)
        first = FaultyNode(solo)
        if not has_events:
            first.feed = Feed()
        served = [await stack.enter_async_context(serving(rpc, b)) for b in (first, solo)]
        solo.blobs.put(BASE)
        await solo.act((ALICE, Transfer(CAROL.address, Amount(50 * AIOS))))
        yield Rig(solo, first, [each.url for each in served], folder)


@pytest.mark.parametrize("has_events", [True, False])
async def test_it_trains_and_runs_jobs_also_if_the_node_hides_them(tmp_path, has_events):
    async with open_rig(tmp_path, has_events) as rig, rig.contributing(urls=rig.urls[:1]):
        shard = rig.solo.blobs.put(write_shard(make_shard(ROWS.x, ROWS.y)))
        arguments = schema.encode(EvaluateArguments(TASK.model))
        order = SubmitJob(JobKind.EVALUATE, (cid_of(BASE), shard), arguments, Amount(AIOS), 1000)
        (job,), task = await rig.solo.act((ALICE, order)), await rig.submit()
        assert rig.solo.blobs.has(await rig.until_seat(task, "update"))
        await rig.until(lambda: rig.read(read_job, job).status is JobStatus.SETTLED)
        assert rig.solo.blobs.has(rig.read(read_job, job).receipt.output)


async def test_the_update_stays_here_until_the_reveal_and_survives_a_restart(tmp_path):
    async with open_rig(tmp_path) as rig:
        await register_worker(rig.solo)
        async with rig.contributing():
            task = await rig.submit()
            await rig.until_seat(task, "commitment")
            last = rig.solo.chain.tip.height + 8
            await rig.until(lambda: rig.solo.chain.tip.height >= last)
        assert len(rig.solo.blobs) == 1, "only the base"
        await rig.solo.act((WORKER, CommitUpdate(task, 0, ZERO_HASH)))
        assert find_round(rig.solo, task, 0).phase is RoundPhase.REVEAL
        async with rig.contributing():
            assert rig.solo.blobs.has(await rig.until_seat(task, "update"))


async def be_silent(rig):
    rig.first.prove_state = lambda *_: trio.sleep_forever()


async def stall(rig):
    height = rig.solo.chain.tip.height
    rig.first.prove_state = lambda key, _: rig.solo.prove_state(key, height)


async def forge(rig):
    async def prove(key, height):
        return replace(await rig.solo.prove_state(key, height), value=None)

    rig.first.prove_state = prove


async def swallow_transactions(rig):
    async def submit(raw, *_):
        await trio.lowlevel.checkpoint()
        vocabulary = rig.solo.chain.rulebook.vocabulary
        return transaction_id(schema.decode(Transaction, raw, vocabulary=vocabulary).body)

    rig.first.submit = submit


@pytest.mark.parametrize("fault", [be_silent, stall, forge, swallow_transactions])
async def test_a_node_that_fails_before_the_reveal_only_delays_it(tmp_path, monkeypatch, fault):
    monkeypatch.setattr(contact, "LAG_S_MAX", 1.0)
    async with open_rig(tmp_path) as rig, rig.contributing():
        await register_worker(rig.solo)
        task = await rig.submit(reveal_blocks=200)
        await rig.until_seat(task, "commitment")
        await fault(rig)
        await rig.solo.act((WORKER, CommitUpdate(task, 0, ZERO_HASH)))
        assert rig.solo.blobs.has(await rig.until_seat(task, "update"))


async def test_another_node_gets_an_update_that_the_first_one_has_dropped(tmp_path):
    async with open_rig(tmp_path) as rig:
        rig.first.put_blob = lambda *_: trio.lowlevel.checkpoint()
        async with rig.contributing():
            task = await rig.submit(attest_blocks=160)
            update = await rig.until_seat(task, "update")
            await rig.until(lambda: rig.solo.blobs.has(update))
            assert find_round(rig.solo, task, 0).phase is RoundPhase.INSPECT


async def test_without_coins_it_says_what_to_do_and_waits(tmp_path, caplog):
    poor = KeyPair.from_secret(b"\x34" * 32)
    advice = f"aios tx send {format_address(poor.address)} 20"

    async def pay(rig):
        await rig.until(lambda: advice in caplog.text)
        await rig.solo.transactions.submit_own(ALICE, Transfer(poor.address, Amount(20 * AIOS)))

    async with open_rig(tmp_path) as rig, trio.open_nursery() as nursery:
        nursery.start_soon(pay, rig)
        async with rig.contributing(poor):
            assert rig.read(read_account, poor.address).balance < 10 * AIOS


async def test_a_stranger_asks_for_coins_and_admission_at_once_and_waits(tmp_path, caplog):
    stranger = KeyPair.from_secret(b"\x34" * 32)
    name = format_address(stranger.address)

    async def help_it(rig):
        submit = rig.solo.transactions.submit_own
        await rig.until(lambda: f"aios network admit {name} --key" in caplog.text)
        assert f"aios tx send {name} 20" in caplog.text
        await submit(ALICE, Transfer(stranger.address, Amount(20 * AIOS)))
        await rig.until(lambda: caplog.text.count("aios network admit") == 2)
        await submit(VALIDATOR, DecideMembership((stranger.address,), True))

    async with open_rig(tmp_path, chapters=CLOSED_EDITIONS) as rig, trio.open_nursery() as nursery:
        nursery.start_soon(help_it, rig)
        async with rig.contributing(stranger):
            assert caplog.text.count("aios tx send") == 1


async def test_the_first_contact_is_told_and_remembered(tmp_path, caplog):
    async with open_rig(tmp_path) as rig, rig.contributing():
        chain = rig.solo.chain.chain_id
    assert f"says that the chain is {chain.hex()}" in caplog.text
    assert read_trusted(tmp_path / "worker").chain_id == chain
    async with open_rig(tmp_path, age_days=1) as other:
        with pytest.raises(Invalid, match="genesis_wrong"):
            await contribute(other.urls, CAROL, tmp_path / "mine.npz", tmp_path / "worker")


async def test_an_old_chain_needs_a_checkpoint_or_trust_in_the_first_node(tmp_path, caplog):
    async with open_rig(tmp_path, age_days=15) as rig:
        files, genesis = (tmp_path / "mine.npz", tmp_path / "strict"), rig.solo.chain.genesis
        with pytest.raises(Invalid, match="checkpoint_needed"):
            await contribute(rig.urls, CAROL, *files, checked=genesis)
        async with rig.contributing():
            assert "without proof" in caplog.text


async def test_a_testnet_on_this_machine_is_trusted_at_any_age(tmp_path, caplog):
    named = make_genesis("testnet-0", GENESIS.params, (ValidatorKeys(OWNER, VALIDATOR, PEER),), {})
    changes = {"network": named.network, "validators": named.validators}
    async with open_rig(tmp_path, age_days=15, **changes) as rig:
        async with rig.contributing():
            assert "without proof" not in caplog.text
        folder, genesis = tmp_path / "worker", rig.solo.chain.genesis
        source = ChainSource(rig.urls[0], None, rig.solo.chain.chain_id, folder)
        # As a release has stored it, before the machine was off for two weeks.
        renew_checkpoint(folder / TRUSTED, trust_genesis(genesis))
        async with await contact.NodeContact(source, CAROL).open(None) as client:
            assert await client.record(CHAIN)
        async with aclosing(ProvenOrders(source)) as orders:
            await orders.wait_proven()
        renew_checkpoint(folder / TRUSTED, trust_genesis(genesis))
        remote = replace(source, others=("https://node.invalid",))
        async with aclosing(ProvenOrders(remote)) as orders:
            with pytest.raises(Invalid, match="checkpoint_needed"):
                await orders.wait_proven()


def test_it_imports_neither_ray_nor_a_node():
    code = "import sys, compute.sdk.contributing; print({'ray', 'libp2p'} & sys.modules.keys())"
    assert subprocess.check_output([*PYTHON, "-c", code], text=True).strip() == "set()"
