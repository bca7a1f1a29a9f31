"""Secret test rows: divided at random, kept on disk, and shown only when they are due."""

from pathlib import Path

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from compute.contributor.agent import Agent, Policy
from compute.contributor.data.slices import OFFERED, SLICE_ROWS_MIN, SliceStore, divide_rows
from compute.contributor.examiner import Examiner
from compute.contributor.orders import DueSlice, OrderedRound
from compute.exact.quantize import quantize
from compute.exact.shard import read_shard
from compute.models.local_data import LocalData
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.merkle import is_in_merkle
from p2p_aios.errors import Corrupt, Invalid, Unavailable
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.types.compute import JobKind
from p2p_aios.types.job_work import RunJob
from p2p_aios.types.learning_work import RevealSlice, TrainRound
from p2p_aios.types.rows import RevealRows
from p2p_aios.types.transaction import check_transaction
from p2p_aios.units import Address, Hash
from tests.compute.contributor.test_agent import CHAIN, FEE_MAX, KEY, TASK, TERMS
from tests.examples import examples

ASKED = RevealSlice(KEY.address, TERMS, TASK, 3)


def make_data(rows: int, copies: int = 0) -> LocalData:
    """Rows whose first column is their number; the label follows from it. Then copies of row 0."""
    number = np.concatenate([np.arange(rows), np.zeros(copies, np.int64)])
    x = np.stack([number / 1024, number % 7], axis=1).astype(np.float32)
    return LocalData(x, number % 5)


@given(rows=st.integers(SLICE_ROWS_MIN, 50), whole=st.integers(1, 5), rest=st.integers(0, 30))
@examples(20)
def test_no_row_is_in_two_slices(rows: int, whole: int, rest: int) -> None:
    data = make_data(rows * whole + min(rest, rows - 1), copies=9)
    shards = [read_shard(blob, 2, 5) for blob in divide_rows(data, rows)]
    assert [len(shard.labels) for shard in shards] == [rows] * whole
    features = np.concatenate([shard.features for shard in shards])
    assert len(np.unique(features, axis=0)) == rows * whole
    label_of = {bytes(x): y for x, y in zip(quantize(data.x), data.y, strict=True)}
    for shard in shards:
        assert [label_of[bytes(x)] for x in shard.features] == shard.labels.tolist()


def test_the_same_rows_give_another_root_each_time(tmp_path: Path) -> None:
    store, data = SliceStore(tmp_path), make_data(SLICE_ROWS_MIN)
    roots = {store.save(divide_rows(data, SLICE_ROWS_MIN)) for _ in range(4)}
    assert len(roots) == 4


def test_slices_that_cannot_be_made_are_refused() -> None:
    for rows, slices, code in (
        (SLICE_ROWS_MIN - 1, None, "slice_too_small"),
        (101, None, "rows_missing"),
        (40, 3, "rows_missing"),
    ):
        with pytest.raises(Invalid) as caught:
            divide_rows(make_data(100, copies=50), rows, slices)
        assert caught.value.code == code


def test_a_slice_comes_with_its_path_or_not_at_all(tmp_path: Path) -> None:
    blobs = divide_rows(make_data(200), 40)
    root = SliceStore(tmp_path).save(blobs)
    store = SliceStore(tmp_path)
    for number, blob in enumerate(blobs):
        found, path = store.find(root, number)
        assert found == blob
        assert is_in_merkle(root, cid_of(blob), number, len(blobs), path)
    (tmp_path / root.hex() / "1").write_bytes(blobs[2])
    with pytest.raises(Corrupt, match="slice_corrupt"):
        store.find(root, 1)
    (tmp_path / root.hex() / "index").write_bytes(b"?")
    with pytest.raises(Corrupt, match="slice_corrupt"):
        store.find(root, 0)
    with pytest.raises(Invalid, match="slice_missing"):
        store.find(TASK, 0)


class Due:
    """What the chain says about the examiner's rows. None: nothing is due."""

    def __init__(self, slice: DueSlice | None) -> None:
        self._slice = slice

    async def due_slice(self, _: RevealSlice) -> DueSlice:
        if self._slice is None:
            raise Unavailable("unknown_order", "not yet")
        return self._slice

    async def order_of_round(self, _: TrainRound) -> OrderedRound:
        raise NotImplementedError

    async def submitter_of_job(self, _: RunJob) -> Address:
        raise NotImplementedError


def make_examiner(folder: Path, orders: Due | None) -> Examiner:
    policy = Policy(CHAIN, FEE_MAX, (JobKind.EVALUATE,))
    return Examiner(Agent(KEY, policy, make_data(1), folder, orders))


async def test_the_chain_decides_which_slice_leaves_the_machine(tmp_path: Path) -> None:
    blobs = divide_rows(make_data(200), 40)
    root = SliceStore(tmp_path / OFFERED).save(blobs)
    answered = await make_examiner(tmp_path, Due(DueSlice(root, 2))).reveal(ASKED, ())
    assert answered.blobs == (blobs[2],)
    action = check_transaction(answered.answer.raw, CHAIN, RULEBOOK.vocabulary).body.action
    assert isinstance(action, RevealRows)
    assert (action.task, action.round, action.rows) == (TASK, 3, cid_of(blobs[2]))
    assert is_in_merkle(root, action.rows, 2, len(blobs), action.path)


async def test_no_slice_leaves_the_machine_without_a_proof(tmp_path: Path) -> None:
    SliceStore(tmp_path / OFFERED).save(divide_rows(make_data(200), 40))
    with pytest.raises(Unavailable, match="unknown_order"):
        await make_examiner(tmp_path, Due(None)).reveal(ASKED, ())
    with pytest.raises(Invalid, match="orders_unchecked"):
        await make_examiner(tmp_path, None).reveal(ASKED, ())
    lost = Due(DueSlice(Hash(bytes(32)), 0))
    with pytest.raises(Invalid, match="slice_missing"):
        await make_examiner(tmp_path, lost).reveal(ASKED, ())
