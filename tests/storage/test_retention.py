"""Models and the blobs of rounds outlive their pins, and never take the space of a new blob."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.errors import Corrupt, Unavailable
from p2p_aios.storage import blobs
from p2p_aios.storage.blobs import BlobStore
from p2p_aios.storage.pins import KEEP
from p2p_aios.storage.retention import DAY_MS, ArchivedTask, RetentionPeriods, describe_retention
from p2p_aios.types.retention import BlobRole

PERIODS = RetentionPeriods(models_ms=10 * DAY_MS, rounds_ms=2 * DAY_MS)
SIZE = 1000
PINNED = 5


@pytest.fixture
def store(tmp_path):
    store = BlobStore(tmp_path, 4 * SIZE + SIZE // 2, periods=PERIODS)
    yield store
    store.close()


def finish(store, name, day=0):
    """A task that ended on this day. Returns its update and its model."""
    update, model = (store.put((name + part).ljust(SIZE), until=PINNED) for part in (b"u", b"m"))
    task = ArchivedTask(name, 1, True, day * DAY_MS)
    store.archive(task, {BlobRole.ROUND: {update, model}, BlobRole.MODEL: {model}})
    return update, model


def told(store, cid):
    return describe_retention(store.retention(cid, lambda height: height * 60_000))


def test_each_blob_stays_for_its_period(store):
    update, model = finish(store, b"task")
    other = store.put(b"other", until=PINNED)
    assert told(store, other) == "until 1970-01-01 00:05 UTC"
    assert told(store, update) == "until 1970-01-03 00:00 UTC"
    assert told(store, model) == "until 1970-01-11 00:00 UTC"
    assert store.collect(PINNED + 1, 2 * DAY_MS) == (other,)
    assert (store.bytes_held, store.bytes_needed) == (2 * SIZE, 0)
    assert store.collect(PINNED + 1, 2 * DAY_MS + 1) == (update,)
    assert store.collect(PINNED + 1, 10 * DAY_MS + 1) == (model,)
    assert (store.bytes_held, store.bytes_needed) == (0, 0)
    assert told(store, update).endswith("when its time was over (store.keep_rounds_days)")
    assert told(store, model).endswith("when its time was over (store.keep_models_days)")
    assert told(store, other) == "not on this node"


def test_no_period_ends_a_pin_or_an_object(store):
    update, model = finish(store, b"task")
    assert store.collect(PINNED, 99 * DAY_MS) == ()
    store.collect(PINNED + 1)
    store.pin(update, KEEP)
    store.keep(cid_of(b"object"), [model])
    assert store.collect(PINNED + 1, 99 * DAY_MS) == ()
    assert (told(store, update), store.bytes_needed) == ("for ever", 2 * SIZE)
    store.release(cid_of(b"object"), PINNED)
    assert store.collect(PINNED + 1, 99 * DAY_MS) == (model,)


def test_the_time_counts_from_the_last_round_of_the_last_task(store):
    first = store.put(b"first", until=PINNED)
    running = ArchivedTask(b"long", 1, False, 0)
    store.archive(running, {BlobRole.ROUND: {first}})
    store.collect(PINNED + 1)
    store.archive(replace(running, rounds=2, since_ms=2 * DAY_MS), {})
    assert store.collect(PINNED + 1, 3 * DAY_MS) == ()
    store.archive(ArchivedTask(b"later", 1, True, 4 * DAY_MS), {BlobRole.ROUND: {first}})
    assert store.collect(PINNED + 1, 5 * DAY_MS) == ()
    assert store.collect(PINNED + 1, 7 * DAY_MS) == (first,)


def test_other_periods_apply_to_what_is_archived_already(store):
    update, model = finish(store, b"task")
    store.collect(PINNED + 1)
    store.close()
    again = BlobStore(store.root, periods=RetentionPeriods(models_ms=None, rounds_ms=1))
    assert again.archived_task(b"task") == ArchivedTask(b"task", 1, True, 0)
    assert again.bytes_needed == 0
    assert again.collect(PINNED + 1, 99 * DAY_MS) == (update,)
    assert told(again, model) == "for ever"
    again.close()


def test_in_a_full_store_old_rounds_give_way_first_and_new_models_last(store, caplog):
    new_update, new_model = finish(store, b"new", day=1)
    old_update, old_model = finish(store, b"old")
    store.collect(PINNED + 1)
    order = [old_update, new_update, old_model, new_model]
    for number, victim in enumerate(order):
        store.put(bytes([number]) * SIZE, until=99)
        assert [cid for cid in order if store.has(cid)] == order[number + 1 :]
        assert told(store, victim).endswith("because the node had no more space")
    assert f"deleted a model before its time cid={format_cid(old_model)}" in caplog.text


def test_nothing_gives_way_in_vain(store):
    archived = finish(store, b"task")
    store.collect(PINNED + 1)
    store.put(bytes(2 * SIZE), until=99)
    with pytest.raises(Unavailable, match="storage_full"):
        store.put(bytes(3 * SIZE), until=99)
    assert all(map(store.has, archived))


def test_whoever_names_archived_blobs_cannot_take_all_space(store):
    update, model = finish(store, b"task")
    store.collect(PINNED + 1)
    for cid in (update, model):
        store.pin_all([cid], 99, needed_max=SIZE)
    assert (store.pinned_until(update), store.pinned_until(model)) == (99, None)
    assert store.bytes_needed == SIZE


def test_archived_blobs_give_way_to_the_chain_on_a_full_disk(store, monkeypatch, caplog):
    update, _ = finish(store, b"task")
    store.collect(PINNED + 1)
    usage = SimpleNamespace(free=blobs.FREE_BYTES_MIN - 1)
    monkeypatch.setattr(blobs.shutil, "disk_usage", lambda _: usage)
    assert store.collect(PINNED + 1) == (update,)
    assert "the disk is nearly full" in caplog.text


def test_a_damaged_record_stops_the_store_before_it_deletes_a_model(tmp_path):
    (tmp_path / "retention.sqlite").write_bytes(b"no database" * 100)
    with pytest.raises(Corrupt, match="pins_corrupt"):
        BlobStore(tmp_path)
