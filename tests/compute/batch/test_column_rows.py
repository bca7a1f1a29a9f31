"""Rows and results in columns mean exactly what single ones do."""

import json
import pickle
from itertools import chain
from itertools import count as counting
from random import Random
from types import SimpleNamespace

import pyarrow as pa
import pyarrow.csv
import pytest

from compute.batch import reading
from compute.batch.api import ReadingOptions, choose_model, encode_row, read_blocks
from compute.batch.calculating import answer_rows
from compute.batch.column_rows import (
    PACKED_COLUMNS_MAX,
    ColumnRows,
    decode_columns,
    encode_columns,
    encode_groups,
)
from compute.batch.parts import (
    EvenResults,
    RowResult,
    decode_even_groups,
    decode_results,
    decode_rows,
    encode_results,
)
from compute.batch.sequences import PieceReader
from compute.sdk.batches import open_batch
from compute.verify import batch_audit
from p2p_aios.codec import cbor
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.types.engines import EnginePart
from p2p_aios.types.job_work import AuditPart
from p2p_aios.types.pretrained import AllowedBases
from p2p_aios.units import ZERO_HASH
from tests.compute.batch.local_runs import run_file
from tests.compute.export.training import TEST, export

TEXTS = [
    "",
    "7",
    " 7",
    "1,5",
    "1e999",
    "9" * 400,
    "x",
    "2024-03-31",
    "\0",
    '"',
    "\\\n",
    "é\u2028🙂",
    "\x7f",
]


@pytest.fixture(scope="module")
def model(tmp_path_factory):
    export(folder := tmp_path_factory.mktemp("columns") / "model")
    return folder


def coded(table):
    return pa.table([column.dictionary_encode() for column in table.columns], table.column_names)


@pytest.mark.parametrize("seed", range(12))
def test_rows_are_the_same_in_each_form(seed):
    chance = Random(seed)
    names = chance.sample(TEXTS, chance.randint(1, 4))
    records = [{name: chance.choice(TEXTS) for name in names} for _ in range(1 + seed**2)]
    single, table = [*map(encode_row, records)], pa.Table.from_pylist(records)
    cells = [[cell.encode() for cell in record.values()] for record in records]
    groups = [b"\xff".join(chain(*cells[at : at + 5])) for at in range(0, len(cells), 5)]
    chunked = pa.concat_tables([coded(table[:2]), coded(table)[2:2], coded(table)[2:]])
    for rows in map(ColumnRows.of, (table, coded(table), chunked)):
        assert encode_groups(rows, 5) == (tuple(name.encode() for name in names), groups)
        assert (list(rows[:0]), rows[:0].joined) == ([], b"")
        assert (list(rows), rows[-1], rows.joined) == (single, single[-1], b"".join(single))
        assert rows.sizes.tolist() == [*map(len, single)]
        assert encode_columns(rows) == encode_columns(single)
        assert list(decode_columns(encode_columns(rows), len(rows))) == single
        assert list(pickle.loads(pickle.dumps(rows[1:]))) == single[1:]
        reader = PieceReader([rows[:2], rows[2:2], rows[2:]])
        assert [*reader.take(1), *reader.take(5), *reader.take(999)] == single


@pytest.mark.parametrize(
    "columns",
    [
        [],
        [[b"a", b"1"]],
        [[b"a", b"1\xff2\xff3"]],
        [[b"a", b"\xff"], [b"a", b"\xff"]],
        [[b"\xc3", b"\xff"]],
        [[b"a", b"\xed\xa0\x80\xff"]],
        [[b"a", b"\xc3\xff\xa9"]],
        [[b"a" * (5 << 20), b"\xff"]],
        [b"{}", b"{}"],
    ],
)
def test_a_malformed_blob_is_refused(columns):
    with pytest.raises(Invalid, match="part_malformed"):
        decode_columns(cbor.encode(columns), 2)


def test_a_wide_part_is_read_as_the_same_single_rows():
    names = [*TEXTS, *(f"c{number}" for number in range(PACKED_COLUMNS_MAX))]
    single = [encode_row(dict.fromkeys(names, cell)) for cell in TEXTS]
    rows = decode_columns(blob := encode_columns(single), len(single))
    assert (type(rows), rows) == (list, single)
    with pytest.raises(Invalid, match="not UTF-8"):
        decode_columns(blob.replace(b"1,5", b"\xed\xa0\x80"), len(single))


def test_bad_rows_hold_a_validator_only_until_its_time_is_over(model, monkeypatch):
    task, blob = choose_model("predict", model), encode_columns([b'{"a":""}'] * 100)
    part = EnginePart(task.spec, 100, ZERO_HASH, 1, in_columns=True)
    asked = AuditPart(part, cid_of(b""), None, AllowedBases(()), 10)
    monkeypatch.setattr(batch_audit, "time", SimpleNamespace(monotonic=counting().__next__))
    with pytest.raises(Unavailable, match="compute_timeout"):
        batch_audit.check_output(asked, [blob, *task.blobs])


def test_neither_layout_is_taken_for_the_other():
    with pytest.raises(Invalid, match="part_malformed"):
        decode_rows(encode_columns([b'{"a":"1"}']), 1)
    for row in b'{"a":1}', b'{"a":null}', b'{"a": "1"}', b'{"b":"1"}', b"{}", b"[":
        with pytest.raises(Invalid, match="part_malformed"):
            encode_columns([b'{"a":"1"}', row])


@pytest.mark.parametrize("size", [1, 8, 23, 24, 256, 1536])
@pytest.mark.parametrize("count", [1, 23, 24, 256])
def test_even_results_have_the_bytes_of_single_ones(size, count):
    chance = Random(size * count)
    results = EvenResults(chance.randbytes(size * count), size)
    blob = encode_results(results)
    assert blob == encode_results(list(results))
    assert decode_results(blob, count).values == results.values
    with_cut = [*results[:-1], RowResult(results[-1].value, is_cut=True)]
    assert list(decode_results(encode_results(with_cut), count)) == with_cut
    for wrong in blob[:-1], blob + b"\0", b"", blob[:-1] + b"\0":
        with pytest.raises(Invalid, match="part_malformed"):
            decode_results(wrong, count)


def test_groups_are_read_at_once_only_if_each_is_sound_alone():
    results = EvenResults(bytes(range(40)), 8)
    first, last = encode_results(results[:3]), encode_results(results[3:])
    assert decode_even_groups([first, last], [3, 2]) == results
    with_cut = encode_results([results[3], RowResult(results[4].value, is_cut=True)])
    for blobs in (
        [first, with_cut],
        [first, encode_results(EvenResults(bytes(8), 4))],
        [first + last[1:13], last[:1] + last[13:]],
        [first[:-1], last[:1] + first[-1:] + last[1:]],
        [last[:1] + first[1:], first[:1] + last[1:]],
        [first[:1], last[:1]],
    ):
        assert decode_even_groups(blobs, [3, 2]) is None


def test_a_row_in_columns_has_the_result_that_a_validator_gets_for_it_alone(model):
    task = choose_model("predict", model)
    empty = {feature.name: "" for feature in task.model.trained.features.features}
    table = pa.Table.from_pylist([empty | {name: cell} for name in empty for cell in TEXTS])
    twin = table.append_column(table.column_names[0].upper(), table[0])
    errors = set()
    for rows in map(ColumnRows, (table, coded(table), table.remove_column(0), twin)):
        alone = [answer_rows(task.spec, task.blobs, [row], None)[0] for row in rows]
        assert list(answer_rows(task.spec, task.blobs, rows, None)) == alone
        errors |= {result.error for result in alone}
    assert errors >= {"", "cell_unfit", "column_missing"}


def test_a_table_is_sent_without_repeating_its_names(model, tmp_path):
    pyarrow.csv.write_csv(TEST, source := tmp_path / "new.csv")
    (block,) = read_blocks(source, choose_model("predict", model), ReadingOptions())
    blob = encode_columns(block.questions)
    assert isinstance(block.questions, ColumnRows)
    assert [name.decode() for name, _ in cbor.decode(blob)] == [*json.loads(block.questions[0])]
    assert len(blob) < source.stat().st_size


@pytest.mark.parametrize("suffix", [".csv", ".jsonl", ".parquet"])
def test_no_output_depends_on_the_blocks(model, tmp_path, monkeypatch, suffix):
    pyarrow.csv.write_csv(pa.concat_tables([TEST] * 20), source := tmp_path / "new.csv")
    header, *lines = source.read_text().splitlines(keepends=True)
    source.write_text("".join([header, *lines[:300], *["1,2\n"] * 700, *lines[300:]]))
    options, steps = ReadingOptions(keep=(TEST.column_names[0],)), []
    run_file(source, tmp_path / f"single{suffix}", choose_model("predict", model), options)
    monkeypatch.setattr(reading, "CELLS_AT_ONCE", 6000)
    with open_batch("predict", source, model, out := tmp_path / f"out{suffix}", options) as batch:
        batch.on_step = lambda *step: steps.append(step)
        assert batch.run_here().bad_rows == 700
    assert out.read_bytes() == (tmp_path / f"single{suffix}").read_bytes()
    assert steps == [("finding the types of the columns", 1), ("reading the input", 1)]
