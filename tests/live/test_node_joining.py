"""A node begins with a snapshot: from honest, lying, silent and forgetful peers."""

import shutil
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace

import pytest
import trio

from p2p_aios.codec import schema
from p2p_aios.errors import Corrupt, Invalid
from p2p_aios.ledger.registry.committees import kept_epochs
from p2p_aios.network.config import NetworkConfig
from p2p_aios.network.node import open_network
from p2p_aios.node.chain.finality import Finality
from p2p_aios.node.identity import load_checkpoint
from p2p_aios.node.joining import download, pivot
from p2p_aios.node.joining.checkpoint import follow_checkpoint
from p2p_aios.node.joining.join import join_chain
from p2p_aios.node.joining.offering import Offering
from p2p_aios.rpc.chain.history import prove_finality, prove_state, read_range
from p2p_aios.sdk import Client
from p2p_aios.sdk.checkpoint import encode_checkpoint
from p2p_aios.sdk.proofs import TRUSTING_MS, trust_genesis
from p2p_aios.store.chain import ChainStore
from p2p_aios.store.check import check_chain
from p2p_aios.trie.codec import ROOT_KEY
from p2p_aios.types.block import Block
from p2p_aios.types.genesis import chain_id
from p2p_aios.types.money import Transfer
from p2p_aios.types.snapshot import (
    GetHandovers,
    GetOffer,
    GetRange,
    SnapshotAnswer,
    SnapshotOffer,
    SnapshotRequest,
    StateGone,
)
from p2p_aios.units import Amount
from testnet.lab.bench.network.grown_chain import EPOCH_BLOCKS, grow_chain, open_liar
from tests.live.node_cluster import open_cluster
from tests.node.founders import ALICE, BOB, PARAMS, Founders, key

ACCOUNTS, EPOCHS, PER_RANGE = 3000, 6, 100


@pytest.fixture(scope="module")
def grown(tmp_path_factory):
    folder = tmp_path_factory.mktemp("grown")
    chain = trio.run(grow_chain, folder, ACCOUNTS, EPOCHS)
    with ChainStore.open(folder / "chain", chain_id(chain.genesis)) as store:
        yield chain, store


@pytest.fixture(autouse=True)
def small_ranges(monkeypatch):
    monkeypatch.setattr("p2p_aios.node.joining.offering.RANGE_RECORDS_MAX", PER_RANGE)
    monkeypatch.setattr(download, "RANGE_RECORDS_MAX", PER_RANGE)
    monkeypatch.setattr(download, "WRITE_RECORDS", 5 * PER_RANGE)
    monkeypatch.setattr(pivot, "BETTER_S", 0.5)


class Peer:
    """Serves the grown chain. `change` may replace an answer."""

    def __init__(self, network, store, change):
        self.address, self.asked, self._change = network.addresses[0], [], change
        self._honest = Offering(store.snapshot, EPOCH_BLOCKS, network.host.strangers.charge)
        network.snapshots.serve(self._answer)

    @property
    def ranges(self):
        return [request for request in self.asked if isinstance(request, GetRange)]

    async def _answer(self, asker, payload):
        self.asked.append(request := schema.decode_as(SnapshotRequest, payload))
        data = await self._honest.answer(asker, payload)
        if self._change is None:
            return data
        answer = await self._change(request, schema.decode_as(SnapshotAnswer, data, 2 << 20))
        return schema.encode_as(SnapshotAnswer, answer)


@asynccontextmanager
async def open_peers(grown, *changes):
    chain, store = grown
    async with AsyncExitStack() as stack:
        peers = []
        for number, change in enumerate(changes):
            config = NetworkConfig(key(f"server {number}").secret, chain_id(chain.genesis))
            peers.append(Peer(await stack.enter_async_context(open_network(config)), store, change))
        yield peers


async def join(grown, data, addresses, report=lambda _: None, checkpoint=None):
    chain, _ = grown
    network = NetworkConfig(key("new").secret, chain_id(chain.genesis), peers=tuple(addresses))
    with trio.fail_after(120):
        return await join_chain(
            data, chain.genesis, checkpoint or chain.checkpoint, network, report
        )


def assert_same_state(grown, data):
    chain, store = grown
    with ChainStore.open(data / "chain", chain_id(chain.genesis)) as new:
        assert list(new.state_items()) == list(store.state_items())
        assert new.tip().block_hash == store.tip().block_hash
        assert check_chain(new).problems == ()
    assert sorted(each.name for each in data.iterdir()) == ["chain"]


async def once_connected(peers):
    """Holds an answer back until all peers have been asked something."""
    while not all(peer.asked for peer in peers):
        await trio.sleep(0.02)


async def test_several_peers_share_the_work(grown, tmp_path):
    async def patient(_, answer):
        await once_connected(peers)
        return answer

    async with open_peers(grown, patient, patient, patient) as peers:
        joined = await join(grown, tmp_path, [peer.address for peer in peers])
    assert (joined.height, joined.earlier) == (EPOCHS * EPOCH_BLOCKS, None)
    assert all(peer.ranges for peer in peers)
    assert_same_state(grown, tmp_path)


def without_a_record(_, request, answer):
    return replace(answer, records=answer.records[1:]) if isinstance(request, GetRange) else answer


def with_another_value(_, request, answer):
    if not isinstance(request, GetRange):
        return answer
    return replace(answer, records=(replace(answer.records[0], value=b"0"), *answer.records[1:]))


def drop_by_drop(store, request, answer):
    if not isinstance(request, GetRange):
        return answer
    with store.snapshot() as snapshot:
        return read_range(snapshot, request.height, request.first, 1, request.contributions)


def with_another_state(_, request, answer):
    if not isinstance(request, GetOffer):
        return answer
    header = replace(answer.block.header, state_root=bytes(32))
    return replace(answer, block=replace(answer.block, header=header))


def without_the_root(_, request, answer):
    return replace(answer, root_nodes=()) if isinstance(request, GetOffer) else answer


def with_own_committee(_, request, answer):
    if not isinstance(request, GetHandovers):
        return answer
    first = answer.handovers[0]
    members = (replace(first.following.members[0], public_key=key("liar").public_key),)
    forged = replace(first, following=replace(first.following, members=members))
    return replace(answer, handovers=(forged,))


def with_an_early_proof(store, request, answer):
    if not isinstance(request, GetHandovers):
        return answer
    with store.snapshot() as snapshot:
        early = prove_finality(snapshot, request.epoch * EPOCH_BLOCKS + 1)
    return replace(answer, handovers=(replace(answer.handovers[0], proof=early),))


def off_topic(*_):
    return StateGone()


@pytest.mark.parametrize(
    "lie",
    [
        *(without_a_record, with_another_value, drop_by_drop, with_another_state),
        *(without_the_root, with_own_committee, with_an_early_proof, off_topic),
    ],
)
async def test_a_liar_is_banned_and_only_delays(grown, tmp_path, caplog, lie):
    async def lying(request, answer):
        return lie(grown[1], request, answer)

    async def late(_, answer):
        while "wrong part of a snapshot" not in caplog.text:
            await trio.sleep(0.02)
        return answer

    async with open_peers(grown, lying, late) as peers:
        await join(grown, tmp_path, [peer.address for peer in peers])
    assert "banned" in caplog.text
    assert_same_state(grown, tmp_path)


async def test_neither_silence_nor_a_false_gone_holds_it_up(grown, tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(download, "OVERDUE_S", 0.2)

    async def silent(request, answer):
        await (trio.sleep_forever() if isinstance(request, GetRange) else once_connected(peers))
        return answer

    async def forgetful(request, answer):
        await once_connected(peers)
        return StateGone() if isinstance(request, GetRange) else answer

    async def honest(_, answer):
        await once_connected(peers)
        return answer

    async with (
        open_peers(grown, silent, forgetful, honest) as peers,
        open_liar(grown[1], grown[0]) as liar,
    ):
        await join(grown, tmp_path, [*liar.addresses, *(peer.address for peer in peers)])
    assert all(peer.ranges for peer in peers)
    assert "no longer have" not in caplog.text
    assert_same_state(grown, tmp_path)


async def interrupt(grown, data, peer):
    with trio.CancelScope() as scope:
        await join(grown, data, [peer.address], lambda percent: percent > 50 and scope.cancel())
    assert scope.cancelled_caught
    peer.asked.clear()


async def test_an_interrupted_snapshot_goes_on(grown, tmp_path):
    async with open_peers(grown, None) as (peer,):
        await interrupt(grown, tmp_path, peer)
        await join(grown, tmp_path, [peer.address])
    assert 0 < len(peer.ranges) < 0.6 * ACCOUNTS / PER_RANGE
    assert_same_state(grown, tmp_path)


async def test_a_damaged_draft_is_fetched_again(grown, tmp_path):
    async with open_peers(grown, None) as (peer,):
        await interrupt(grown, tmp_path, peer)
        (tmp_path / "snapshot" / "offer").write_bytes(b"\x80")
        await join(grown, tmp_path, [peer.address])
    assert_same_state(grown, tmp_path)


async def test_it_begins_again_if_the_peers_have_dropped_the_state(grown, tmp_path, caplog):
    with grown[1].snapshot() as snapshot:
        height = snapshot.tip().height - 1
        block = schema.decode(Block, snapshot.read_block(height))
        proof = prove_state(snapshot, ROOT_KEY, height)

    async def moving_on(request, answer):
        if len(peer.ranges) < 10 and isinstance(request, GetOffer):
            return SnapshotOffer(block, proof.finality.certificate, proof.nodes)
        is_gone = isinstance(request, GetRange) and request.height == height
        return StateGone() if is_gone and len(peer.ranges) >= 10 else answer

    async with open_peers(grown, moving_on) as (peer,):
        await join(grown, tmp_path, [peer.address])
    assert f"no longer have the state at height {height}" in caplog.text
    assert_same_state(grown, tmp_path)


async def test_what_cannot_help_is_refused_and_changes_nothing(grown, tmp_path):
    chain, _ = grown
    old = replace(chain.checkpoint, timestamp_ms=chain.checkpoint.timestamp_ms - TRUSTING_MS)
    with pytest.raises(Invalid, match="14 days old"):
        await join(grown, tmp_path, [], checkpoint=old)
    async with open_peers(grown, None) as (peer,):
        await join(grown, tmp_path, [peer.address])
        with pytest.raises(Invalid, match="peers offer only"):
            await join(grown, tmp_path, [peer.address])
    assert_same_state(grown, tmp_path)
    (tmp_path / "other.json").write_bytes(encode_checkpoint(chain.checkpoint))
    with pytest.raises(Invalid, match="is of the chain"):
        load_checkpoint(tmp_path / "other.json", Founders().genesis)


async def test_a_node_stops_where_its_chain_contradicts_the_checkpoint(tmp_path, caplog):
    founders = Founders(params=replace(PARAMS, evidence_epochs=2, window_blocks_max=16))
    true = trust_genesis(founders.genesis)
    other = replace(
        true, committee=replace(true.committee, epoch=3, members=true.committee.members[1:])
    )
    async with founders.open_chain(tmp_path) as chain:
        follow_checkpoint(chain, Finality(chain), true)
        assert "days old" in caplog.text
        finality = Finality(chain)
        follow_checkpoint(chain, finality, other)

        async def extend():
            candidate = await founders.build(chain, chain.tip.hash)
            await finality.finalize([candidate.hash], founders.certify(chain, candidate))

        for _ in range(2 * PARAMS.epoch_blocks - 1):
            await extend()
        with pytest.raises(Corrupt, match="another committee in epoch 3"):
            await extend()
        with pytest.raises(Corrupt, match="another committee in epoch 3"):
            follow_checkpoint(chain, Finality(chain), other)
        finality = Finality(chain)
        for _ in range((kept_epochs(chain.params) + 4) * PARAMS.epoch_blocks):
            await extend()
        with pytest.raises(Corrupt, match="another committee in epoch 3"):
            follow_checkpoint(chain, finality, other)


async def test_validators_join_by_snapshots_and_lead_others(tmp_path):
    """One has lost its disk, and one observer is left behind by a peer without old blocks."""
    async with open_cluster(tmp_path, params=replace(PARAMS, beacon_chain_length=4096)) as cluster:
        members = [await cluster.start_validator(seat) for seat in range(4)]
        behind = await cluster.start_observer()
        await cluster.until_height(1)
        await cluster.stop(behind)
        async with Client(members[0].serving.url) as client:
            checkpoint = await client.checkpoint()
        (file := tmp_path / "checkpoint.json").write_bytes(encode_checkpoint(checkpoint))
        await cluster.submit(ALICE, Transfer(BOB.address, Amount(5)), through=members[0])
        await cluster.stop(wiped := members.pop())
        shutil.rmtree(wiped.folder)
        await cluster.until_height(cluster.height + PARAMS.epoch_blocks)

        wiped = await cluster.start(wiped.name, wiped.identity, file)
        with wiped.parts.chain.snapshot() as snapshot:
            assert snapshot.first_height() > PARAMS.epoch_blocks
        assert wiped.balance(BOB.address) == members[0].balance(BOB.address)
        await cluster.until(lambda: not wiped.parts.voting.core.instance.memory.is_lost)
        await cluster.until_height(cluster.height + 3)  # past the last view that it may not sign
        await cluster.stop(members.pop())
        await cluster.until_height(cluster.height + 2)  # so the new one votes
        async with Client(wiped.serving.url, checked=checkpoint) as client:
            assert (await client.account(BOB.address)).balance == wiped.balance(BOB.address)

        for member in members:
            await cluster.stop(member)
        behind = await cluster.start_observer()
        problems = behind.parts.problems.current
        await cluster.until(lambda: "blocks_dropped" in [each.code for each in problems()])
        await cluster.stop(behind)
        peers = wiped.parts.network.addresses[:1]
        network = NetworkConfig(behind.identity.peer.secret, checkpoint.chain_id, peers=peers)
        joined = await join_chain(behind.folder, cluster.founders.genesis, checkpoint, network)
        assert (joined.earlier / "chain").is_dir()
        assert (await cluster.start_observer()).height == wiped.height
