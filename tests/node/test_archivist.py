"""A node finds on the chain what it must keep, and its configuration says for how long."""

import math
from dataclasses import replace

import pytest

from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid
from p2p_aios.node.archivist import Archivist, retention_periods
from p2p_aios.node.config import StoreSection, load_config
from p2p_aios.node.identity import load_genesis
from p2p_aios.node.peers.blobs import BlobService
from p2p_aios.params import MAINNET
from p2p_aios.solo.chain import NOBODY, open_solo
from p2p_aios.solo.rounds import play_round
from p2p_aios.storage.blobs import BlobStore
from p2p_aios.storage.retention import DAY_MS, FOR_EVER, RetentionPeriods
from p2p_aios.types.governance import CastVote, ExecuteProposal, SubmitProposal, Support
from p2p_aios.types.learning import Reason, RoundResult, Score
from p2p_aios.types.model_records import ImportModel
from p2p_aios.types.proposals import RollBackModel
from p2p_aios.types.retention import BlobRole
from p2p_aios.types.sites import DescribeSite
from p2p_aios.types.studies import CancelStudy
from testnet.folder.creation import Wish, create
from testnet.folder.layout import layout_at
from tests.compute.export.training import register_worker as register_any_worker
from tests.ledger.fairness.test_standards import FAIR, MODEL, STANDARD
from tests.ledger.governance.test_changes import OPEN, promote
from tests.ledger.governance.voting import GAS, TERMS, editions
from tests.ledger.studies import sites
from tests.rpc.world import (
    ALICE,
    GENESIS,
    TASK,
    VALIDATOR,
    WORKER,
    make_blocks,
    register_worker,
    settle_audit,
)

CONFIG = """
[node]
genesis = "genesis.json"
data = "data"
peer_key = "peer.pem"
[network]
listen = "/ip4/127.0.0.1/tcp/0"
[store]
"""
REAL = replace(GENESIS, network="aios", params=MAINNET)
LATE = 10**6
"""A height at which all pins have expired."""
ROLES = {
    b"base": BlobRole.ROUND,
    b"shard": BlobRole.ROUND,
    **{b"update %d" % number: BlobRole.ROUND for number in range(3)},
    b"model 0": BlobRole.ROUND,
    b"model 1": BlobRole.MODEL,
    b"model 2": BlobRole.MODEL,
    b"stranger": BlobRole.OTHER,
}


def periods_of(tmp_path, line, genesis=REAL):
    (tmp_path / "node.toml").write_text(CONFIG + line)
    return retention_periods(load_config(tmp_path / "node.toml").store, genesis)


async def train(solo, task, numbers):
    """The model of round 1 is the best one."""
    for number in numbers:
        score = Score((5, 3, 4)[number] << 24, 300, 360)
        result = RoundResult(cid_of(b"model %d" % number), score, (1,), 1, (Reason.EARNED,))
        await play_round(solo, task, number, [WORKER], cid_of(b"update %d" % number), result)


@pytest.fixture
async def task(backend):
    await register_worker(backend)
    (task,) = await backend.act((ALICE, TASK))
    for blob in ROLES:
        backend.blobs.put(blob, until=1)
    return task


@pytest.mark.parametrize(
    ("line", "models_ms", "rounds_ms"),
    [
        ("", 365 * DAY_MS, 30 * DAY_MS),
        ('keep_models_days = "forever"\nkeep_rounds_days = 0.5', None, DAY_MS // 2),
        ('keep_models_days = 7\nkeep_rounds_days = "For ever"', 7 * DAY_MS, None),
        ("keep_rounds_days = 0.0001", 365 * DAY_MS, 20 * 60_000),
    ],
)
def test_periods_are_configured_and_at_least_a_challenge_window(
    tmp_path, line, models_ms, rounds_ms
):
    assert periods_of(tmp_path, line) == RetentionPeriods(models_ms, rounds_ms)


@pytest.mark.parametrize(
    ("value", "code"),
    [
        *((value, "config_out_of_range") for value in (0, -1, 36_501, math.nan)),
        *((value, "config_malformed") for value in ('"30 days"', "true", "[1]")),
    ],
)
def test_a_wrong_period_is_refused(tmp_path, value, code):
    with pytest.raises(Invalid, match=f'{code}.*store.keep_models_days.*"forever"'):
        periods_of(tmp_path, f"keep_models_days = {value}")


@pytest.mark.slow
def test_a_testnet_keeps_models_for_ever_unless_it_is_told_otherwise(tmp_path):
    create(layout_at(tmp_path / "net"), Wish(nodes=1, workers=0))
    config = load_config(next((tmp_path / "net").rglob("*.toml")))
    assert config.store == StoreSection(keep_history_days=1), "older releases know only this key"
    genesis = load_genesis(config.node.genesis)
    assert retention_periods(config.store, genesis) == FOR_EVER
    assert periods_of(tmp_path, "keep_rounds_days = 1", genesis).rounds_ms == DAY_MS


async def test_the_best_and_the_last_model_are_known_as_soon_as_a_task_ends(backend, task):
    archivist, cids = Archivist(backend.chain, backend.blobs), [*map(cid_of, ROLES)]
    await train(backend, task, (0, 1))
    assert BlobRole.MODEL not in {blob.role for blob in archivist.retention(cids).blobs}
    await train(backend, task, (2,))
    assert [blob.role for blob in archivist.retention(cids).blobs] == list(ROLES.values())


async def test_what_was_settled_before_the_start_is_found_before_anything_is_deleted(backend, task):
    await train(backend, task, range(3))
    backend.blobs.remove(cid_of(b"model 1"))
    archivist = Archivist(backend.chain, backend.blobs)
    archivist.collect(LATE)
    assert set(backend.blobs) == set(map(cid_of, ROLES.keys() - {b"stranger", b"model 1"}))
    assert list(archivist.missing_models) == [(cid_of(b"model 1"), None)]
    recorded = backend.blobs.archived_task(task)
    assert recorded.is_finished
    await backend.finalize()
    Archivist(backend.chain, backend.blobs).collect(LATE)
    assert backend.blobs.archived_task(task) == recorded, "a restart does not begin the time anew"


async def test_a_task_that_waits_for_an_approval_keeps_its_blobs(backend):
    await register_worker(backend)
    await backend.act((WORKER, DescribeSite((), needs_approval=True)), (ALICE, TASK))
    await backend.finalize()
    for blob in ROLES:
        backend.blobs.put(blob, until=1)
    Archivist(backend.chain, backend.blobs).collect(LATE)
    assert set(backend.blobs) == {TASK.base, TASK.test_shard}


async def test_readers_do_not_keep_archived_blobs_from_giving_way(backend, task):
    await train(backend, task, range(3))
    service, model = BlobService(backend.chain, backend.blobs, NOBODY), cid_of(b"model 2")
    service.archivist.collect(LATE)
    assert (await service.lend(model)).read_bytes() == await service.fetch(model) == b"model 2"
    assert backend.blobs.bytes_needed == 0
    assert await service.hold(model) == backend.blobs.bytes_needed == len(b"model 2")


async def test_features_and_imported_models_are_kept_as_models(backend):
    await register_any_worker(backend)
    features, weights, others = (backend.blobs.put(blob, until=1) for blob in (b"f", b"w", b"o"))
    (task,) = await backend.act((ALICE, replace(TASK, features=features)))
    await train(backend, task, range(3))
    await backend.act((ALICE, ImportModel("here", TASK.model, weights, others)))
    await backend.act((ALICE, ImportModel("elsewhere", TASK.model, cid_of(b"absent"), None)))
    archivist = Archivist(backend.chain, backend.blobs)
    archivist.collect(LATE)
    kept = archivist.retention([features, weights, others]).blobs
    assert {(blob.role, blob.is_held) for blob in kept} == {(BlobRole.MODEL, True)}
    assert cid_of(b"absent") not in dict(archivist.missing_models)


async def test_a_promoted_model_and_its_standard_outlive_their_time(tmp_path):
    genesis = replace(GENESIS, chapters=editions())
    async with open_solo(genesis, VALIDATOR) as solo:
        store = BlobStore(tmp_path, blob_bytes_max=9, periods=RetentionPeriods(8000, 8000))
        weights, features, rows, other = (store.put(bytes([n]), until=1) for n in range(4))
        archivist = Archivist(solo.chain, store)

        async def live(blocks):
            for _ in range(blocks):
                await solo.finalize()
                archivist.collect(LATE)

        async def enact(number, *changes):
            await solo.act((VALIDATOR, SubmitProposal("title", "", changes, GAS, ())))
            await make_blocks(solo, TERMS.delay_blocks)
            await solo.act((VALIDATOR, CastVote(number, Support.YES)))
            await make_blocks(solo, TERMS.voting_blocks + TERMS.timelock_blocks)
            await solo.act((ALICE, ExecuteProposal(number, GAS, ())))

        await solo.act((ALICE, replace(MODEL, weights=weights, features=features)))
        await solo.act((ALICE, replace(MODEL, weights=other, features=None)))
        await solo.act((ALICE, replace(STANDARD, rows=rows)))
        await settle_audit(solo, 1, FAIR)
        await enact(1, OPEN, promote(1))
        await live(40)
        assert set(store) == {weights, features, rows}
        await enact(2, RollBackModel("loans"))
        await live(20)
        assert set(store) == {rows}
        store.close()


async def test_a_study_keeps_its_blobs_while_it_waits(backend, tmp_path):
    store = BlobStore(tmp_path, blob_bytes_max=9, periods=RetentionPeriods(8000, 8000))
    model, archivist = store.put(b"model", until=1), Archivist(backend.chain, store)
    id = await sites.submit(backend, [ALICE, WORKER], attachment=model, blocks=100)
    for is_open in (True, False):
        if not is_open:
            await backend.act((ALICE, CancelStudy(id)))
        for _ in range(20):
            await backend.finalize()
            archivist.collect(LATE)
        assert store.has(model) == is_open
    store.close()
