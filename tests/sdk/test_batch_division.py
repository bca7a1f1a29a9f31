"""How the rows of a batch become parts, and what their journal refuses."""

import sqlite3
from contextlib import closing
from dataclasses import replace
from random import Random

import pytest

from compute.batch.api import choose_model
from compute.batch.parts import encode_rows
from compute.sdk.batches import Confidentiality
from compute.sdk.buying.division import PART_S, divide_rows
from compute.sdk.buying.journal import open_part_journal
from compute.sdk.buying.prices import BatchTerms
from p2p_aios.errors import Corrupt
from p2p_aios.ledger.compute.queries import BatchOffer
from p2p_aios.types.batches import PART_BYTES_MAX
from p2p_aios.types.pretrained import EmbeddingRule, Pooling, PretrainedBase
from p2p_aios.units import AIOS
from tests.compute.pretrained.tiny import BERT, write_pretrained
from tests.sdk.test_batch_prices import spooled


@pytest.fixture(scope="module")
def task(tmp_path_factory):
    """Its rows cost as much as those of MiniLM."""
    tiny = choose_model("embed", write_pretrained(tmp_path_factory.mktemp("bert"), BERT))
    base, rule = PretrainedBase("", bytes(32), 22_000_000), EmbeddingRule(Pooling.MEAN, 256, True)
    task = replace(tiny, model=replace(tiny.model, base=base, embedding=rule))
    vars(task)["value_bytes"] = 4 * 384
    return task


@pytest.mark.parametrize(
    ("count", "size", "part_rows", "expected"),
    [
        (0, 70, None, []),
        (60, 70, None, [60]),
        (600, 70, None, [300] * 2),
        (1200, 70, None, [400] * 3),
        (2000, 70, None, [500] * 4),
        (10, 70, 4, [4, 4, 2]),
        (9, 1 << 20, 100, [4, 4, 1]),
        (2, 5 << 20, None, [1, 1]),
    ],
)
def test_parts_are_as_few_as_their_work_and_bytes_allow(task, count, size, part_rows, expected):
    with spooled(task, [b"x" * size] * count) as spool:
        parts = divide_rows(spool, (), BatchTerms(part_rows=part_rows))
        assert [part.rows for part in parts] == expected
        assert all(len(encode_rows(spool.rows(0, part.rows))) <= PART_BYTES_MAX for part in parts)


@pytest.mark.parametrize("seed", range(10))
def test_parts_have_equal_work_in_whatever_blocks_the_rows_came(task, seed):
    chance, divisions = Random(seed), []
    rows = [b"x" * chance.randint(1, 400) for _ in range(chance.randint(1, 2000))]
    for block_rows in (1, chance.randint(2, 500), len(rows)):
        with spooled(task, rows, block_rows) as spool:
            divisions.append(parts := divide_rows(spool, (), BatchTerms()))
    assert divisions == [parts] * 3
    assert sum(part.rows for part in parts) == len(rows)
    work_s = [part.work_ms / 1000 for part in parts]
    assert len(parts) - 1 < sum(work_s) / PART_S <= len(parts)
    assert max(work_s) - min(work_s) < 0.1


@pytest.mark.parametrize(
    ("cores", "cover", "parts"),
    [([0], AIOS, 16), ([8], AIOS, 4), ([1, 8], AIOS, 4), ([8], AIOS // 10, 16)],
)
def test_parts_grow_with_the_cores_of_the_largest_worker(task, cores, cover, parts):
    offers = [BatchOffer(bytes(20), bytes(20), 3, 0, 0, cover, 0, cores=count) for count in cores]
    with spooled(task, [b"x" * 70] * 8000) as spool:
        assert len(divide_rows(spool, offers, BatchTerms())) == parts


@pytest.mark.parametrize(
    ("cores", "cover", "twice", "parts"),
    [
        ([1], AIOS, False, 16),
        ([1, 2, 4], AIOS, False, 4),
        ([1, 2, 4], AIOS, True, 8),
        ([4], AIOS // 5, False, 8),
    ],
)
def test_confidential_parts_are_longer_and_fit_both_workers(task, cores, cover, twice, parts):
    offers = [BatchOffer(bytes(20), bytes(20), 3, 0, 0, cover, 0, cores=count) for count in cores]
    terms = BatchTerms(confidential=Confidentiality(twice=twice))
    with spooled(task, [b"x" * 70] * 8000) as spool:
        assert len(divide_rows(spool, offers, terms)) == parts


def test_another_file_in_the_place_of_the_journal_stays_as_it_is(tmp_path):
    (tmp_path / "text").write_text("notes of the user")
    with closing(sqlite3.connect(tmp_path / "database")) as database:
        database.execute("CREATE TABLE part (name)")
    for path in [*tmp_path.iterdir()]:
        before = path.read_bytes()
        with pytest.raises(Corrupt, match="batch_journal_damaged"), open_part_journal(path):
            pass
        assert path.read_bytes() == before
