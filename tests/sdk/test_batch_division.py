"""How the rows of a batch become parts, and what their journal refuses."""

import io
import sqlite3
from contextlib import closing
from dataclasses import replace

import pytest

from compute.batch.api import choose_model
from compute.batch.parts import encode_rows
from compute.sdk.buying.journal import open_part_journal
from compute.sdk.buying.rows import RowSpool, usual_part_s
from p2p_aios.errors import Corrupt
from p2p_aios.ledger.compute.queries import BatchOffer
from p2p_aios.types.batches import PART_BYTES_MAX
from p2p_aios.types.pretrained import EmbeddingRule, Pooling, PretrainedBase
from p2p_aios.units import AIOS
from tests.compute.pretrained.tiny import BERT, write_pretrained


@pytest.fixture(scope="module")
def task(tmp_path_factory):
    """Its rows cost as much as those of MiniLM."""
    tiny = choose_model("embed", write_pretrained(tmp_path_factory.mktemp("bert"), BERT))
    base, rule = PretrainedBase("", bytes(32), 22_000_000), EmbeddingRule(Pooling.MEAN, 256, True)
    task = replace(tiny, model=replace(tiny.model, base=base, embedding=rule))
    vars(task)["value_bytes"] = 4 * 384
    return task


@pytest.mark.parametrize(
    ("count", "size", "workers", "part_rows", "expected"),
    [
        (0, 70, 2, None, []),
        (2, 70, 5, None, [1, 1]),
        (9, 70, 3, None, [3, 3, 3]),
        (2000, 70, 2, None, [500] * 4),
        (1200, 70, 2, None, [300] * 4),
        (10, 70, 2, 4, [4, 4, 2]),
        (9, 1 << 20, 1, 100, [4, 4, 1]),
    ],
)
def test_parts_hold_all_rows_in_order(task, count, size, workers, part_rows, expected):
    spool = RowSpool(io.BytesIO(), task)
    rows = [(b"%d" % number).ljust(size) for number in range(count)]
    for row in rows:
        spool.add(row)
    parts = [spool.rows(part) for part in spool.divide(workers, part_rows)]
    assert [*map(len, parts)] == expected
    assert [row for part in parts for row in part] == rows
    assert all(len(encode_rows(part)) <= PART_BYTES_MAX for part in parts)


@pytest.mark.parametrize(
    ("cores", "cover", "parts"),
    [([0], AIOS, 16), ([2, 64], AIOS, 16), ([8, 64], AIOS, 4), ([8], AIOS // 10, 16)],
)
def test_parts_grow_with_the_cores_of_the_smallest_worker(task, cores, cover, parts):
    spool = RowSpool(io.BytesIO(), task)
    for _ in range(8000):
        spool.add(b"x" * 70)
    offers = [BatchOffer(bytes(20), bytes(20), 3, 0, 0, cover, 0, cores=count) for count in cores]
    assert len(spool.divide(2, None, usual_part_s(offers))) == parts


def test_another_file_in_the_place_of_the_journal_stays_as_it_is(tmp_path):
    (tmp_path / "text").write_text("notes of the user")
    with closing(sqlite3.connect(tmp_path / "database")) as database:
        database.execute("CREATE TABLE part (name)")
    for path in [*tmp_path.iterdir()]:
        before = path.read_bytes()
        with pytest.raises(Corrupt, match="batch_journal_damaged"), open_part_journal(path):
            pass
        assert path.read_bytes() == before
