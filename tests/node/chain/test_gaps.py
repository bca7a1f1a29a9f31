"""Chains that lack old blocks: because they began with a snapshot, or dropped them."""

import random
from dataclasses import replace

import pytest

from p2p_aios.errors import Invalid, Outdated, Trait, Unavailable
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.lookup import read_committee
from p2p_aios.ledger.registry.committees import kept_epochs
from p2p_aios.ledger.registry.queries import GetCommittee, get_committee
from p2p_aios.ledger.scores.settlement import KEPT_POOLS
from p2p_aios.node.chain.keeping import kept_history
from p2p_aios.rpc.accounts.index import Coverage, open_index
from p2p_aios.rpc.chain.handovers import prove_handover
from p2p_aios.rpc.chain.stored import StoredBackend
from p2p_aios.sdk.earnings import describe_gaps
from p2p_aios.sdk.proofs import check_succession, trust_genesis
from p2p_aios.store.chain import ChainStore
from p2p_aios.store.check import check_chain
from p2p_aios.store.dropping import KeptHistory
from p2p_aios.store.filling import FirstBlock
from p2p_aios.store.lmdb import open_environment
from p2p_aios.store.snapshot import (
    BLOCKS,
    CERTIFICATES,
    HEIGHTS,
    NODES,
    OUTCOMES,
    TABLES,
    TRANSACTIONS,
)
from p2p_aios.store.writing import KIND, VERSION
from p2p_aios.types.datasets import RegisterDataset, Use, UseTerms
from p2p_aios.types.history import HistoryPlace
from p2p_aios.types.money import Transfer
from tests.node.founders import ALICE, BOB, Founders, replay
from tests.rpc.world import ALICE as PAYER
from tests.rpc.world import await_histories, keeping_histories, open_world

FOUNDERS = Founders()
EPOCH = FOUNDERS.params.epoch_blocks


def open_store(folder):
    return ChainStore.open(folder, FOUNDERS.chain_id, sync=False)


@pytest.mark.parametrize("seed", range(3))
async def test_a_store_filled_in_parts_goes_on_as_the_chain_does(tmp_path, seed):
    rng, joined = random.Random(seed), tmp_path / "joined"
    async with FOUNDERS.open_chain(tmp_path / "whole") as whole:
        last = (await FOUNDERS.history(whole, 2 * EPOCH + seed))[-1]
        records = list(whole.store.state_items())
        later = await FOUNDERS.history(whole, 2 * EPOCH)
        state = dict(whole.store.state_items())
    first = FirstBlock(FOUNDERS.genesis, last.block, last.certificate)
    rng.shuffle(records)
    with open_store(joined) as store:
        store.fill({b"of another snapshot": b"x"}, b"other")
        store.clear()
        assert store.filling_progress() is None
    while records:
        with open_store(joined) as store:
            with pytest.raises(Invalid, match="state_incomplete"):
                store.finish_filling(first)
            count = rng.randint(1, 9)
            store.fill(dict(records[:count]), b"%d" % len(records))
        with pytest.raises(Unavailable, match="store_filling"):
            async with FOUNDERS.open_chain(joined):
                pass
        with open_store(joined) as store:
            assert (store.tip(), store.filling_progress()) == (None, b"%d" % len(records))
        del records[:count]
    with open_store(joined) as store:
        store.finish_filling(first)
    async with FOUNDERS.open_chain(joined, keep_blocks=4) as chain:
        await replay(chain, later)
        assert dict(chain.store.state_items()) == state
        assert check_chain(chain.store).problems == ()
        with chain.snapshot() as snapshot:
            assert snapshot.first_height() == last.block.header.height


async def test_a_node_without_old_states_leads_from_the_genesis_to_the_last_committee(tmp_path):
    async with FOUNDERS.open_chain(tmp_path, keep_blocks=2) as chain:
        await FOUNDERS.history(chain, 12 * EPOCH + 1)
        trusted = trust_genesis(FOUNDERS.genesis)
        with chain.snapshot() as snapshot:
            for epoch in range(12):
                each = prove_handover(snapshot, epoch, EPOCH)
                trusted = check_succession(trusted, each.committee, each.following, each.proof)
            with pytest.raises(Invalid, match="unknown_block") as early:
                prove_handover(snapshot, 12, EPOCH)
    assert trusted.committee.epoch == 12
    assert early.value.has(Trait.EARLY)


@pytest.mark.parametrize("seed", range(3))
async def test_old_blocks_go_with_all_their_entries(tmp_path, seed):
    rng, sent = random.Random(seed), {}
    kept = KeptHistory(rng.randint(10, 40) * FOUNDERS.params.block_interval_ms, rng.randint(4, 30))
    states = rng.choice((2, 16, 35))
    least = max(kept.age_ms // FOUNDERS.params.block_interval_ms, kept.blocks, states)
    async with FOUNDERS.open_chain(tmp_path, keep_blocks=states, history=kept) as chain:
        for height in range(1, 120):
            transfers = [pay(chain)] * (rng.random() < 0.3)
            sent |= {each.id: height for each in transfers}
            await FOUNDERS.extend(chain, *transfers)
            with chain.snapshot() as snapshot:
                first, counts = snapshot.first_height(), snapshot.counts()
                assert height - least - 24 < first <= max(1, height - least + 1)
                found = {id for id in sent if snapshot.find_transaction(id)}
            assert found == {id for id, at in sent.items() if at >= first}
            assert {counts[table] for table in (BLOCKS, HEIGHTS, OUTCOMES)} == {height - first + 2}
            assert (counts[CERTIFICATES], counts[TRANSACTIONS]) == (height - first + 1, len(found))
        assert check_chain(chain.store).problems == ()
    with pytest.raises(Outdated, match="store_too_new"):  # as a program that knows no gaps
        open_environment(tmp_path, KIND, VERSION, TABLES)


async def test_no_table_of_an_idle_chain_grows_for_ever(tmp_path, monkeypatch):
    monkeypatch.setattr("p2p_aios.store.writing.HANDOVERS_KEPT", 20)
    founders = Founders(1, replace(FOUNDERS.params, epoch_blocks=4, beacon_chain_length=2048))
    most = []
    async with founders.open_chain(tmp_path, keep_blocks=16, history=KeptHistory(0, 32)) as chain:
        await founders.history(chain, 4 * (max(KEPT_POOLS, kept_epochs(founders.params)) + 10))
        for _ in range(2):
            seen = []
            for _ in range(96):
                await founders.extend(chain)
                with chain.snapshot() as snapshot:
                    seen.append(snapshot.counts())
            most.append({table: max(each[table] for each in seen) for table in TABLES})
    # The shape of a trie varies with its keys.
    assert most[1].pop(NODES) < 1.1 * most[0].pop(NODES)
    assert most[0] == most[1]


def pay(chain):
    return FOUNDERS.transaction(chain, ALICE, Transfer(BOB.address, 1))


async def test_clients_are_told_what_is_gone_and_still_follow_the_committees(tmp_path):
    async with open_world() as solo:
        store, epoch = solo.chain.store, solo.chain.params.epoch_blocks
        store._keep_blocks, store._frames_max = 2, 0
        lasting = kept_history(1, solo.chain.params, RULEBOOK).is_lasting
        store._history = KeptHistory(0, 4, lasting)
        (paid,) = await solo.act((PAYER, Transfer(BOB.address, 1)))
        raw = (await solo.block_at(1)).block.transactions[0]
        document = b'{"name": "old"}'
        terms = UseTerms((Use.RESEARCH,))
        (registered,) = await solo.act(
            (PAYER, RegisterDataset(bytes(32), None, (), document, terms))
        )
        for _ in range(2 * epoch + 8):
            await solo.finalize()
            await solo.block_at(solo.chain.tip.height)  # so that block 1 leaves the cache
        (recent,) = await solo.act((PAYER, Transfer(BOB.address, 1)))
        first = await solo.first_height()
        for ask in (solo.block_at, solo.outcome_at, solo.prove_block):
            with pytest.raises(Unavailable, match="history_pruned") as gone:
                await ask(first - 1)
            assert gone.value.traits == {Trait.ELSEWHERE, Trait.GONE}
        assert await solo.transaction(paid) is None
        with pytest.raises(Unavailable, match="history_pruned") as unknown:
            await solo.submit(raw)
        assert unknown.value.has(Trait.UNDECIDED)
        status = await solo.transaction(registered)
        assert (status.height, status.transaction.body.action.metadata) == (2, document)
        assert (await solo.prove_block(epoch)).headers[0].height == epoch < first
        async with keeping_histories(solo, tmp_path / "index"):
            await await_histories(solo)
            history = await solo.history(BOB.address, None, 10)
            assert ([each.transaction for each in history.entries], history.first) == (
                [recent],
                first,
            )
            counted = (await solo.work_history().totals(None)).blocks
            assert f"begins with block {first}" in describe_gaps(counted)[0]
            for _ in range(8):
                await solo.finalize()
            assert (await solo.history(BOB.address, None, 10)).entries == ()


async def test_a_committee_outlives_its_record_in_the_state(tmp_path):
    founders = Founders(1, replace(FOUNDERS.params, evidence_epochs=1, window_blocks_max=8))
    async with founders.open_chain(tmp_path, keep_blocks=2, history=KeptHistory(0, 4)) as chain:
        await founders.history(chain, 6 * EPOCH)
        with chain.state() as state:
            assert read_committee(state, 0) is None
        backend = StoredBackend(chain.snapshot, None)
        committee = await backend.read(get_committee, GetCommittee(0))
    assert committee == trust_genesis(founders.genesis).committee


def test_the_index_of_accounts_forgets_dropped_blocks(tmp_path, monkeypatch):
    monkeypatch.setattr("p2p_aios.rpc.accounts.index.SWEPT_RECORDS", 4)
    accounts = [bytes([number]) * 20 for number in range(1, 20)]
    coverage = Coverage(1, 20, bytes(32))
    with open_index(tmp_path) as index:
        index.extend([(each, HistoryPlace(each[0], 0)) for each in accounts], coverage)
        for _ in range(8):
            index.extend([], coverage, first=15)
        assert [each[0] for each in accounts if index.find(each, None, 1)[0]] == [*range(15, 20)]
