"""Files as sources and targets: no digit is lost, wherever a file is divided."""

import json
import os
import pickle
from datetime import UTC, date, datetime
from decimal import Decimal
from hashlib import sha256
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from hypothesis import given
from hypothesis import strategies as st

from p2p_aios.errors import Invalid
from p2p_aios.pump import copying
from p2p_aios.pump.addresses import parse_place
from p2p_aios.pump.order import PumpOrder
from p2p_aios.pump.outlet import IfExists, OutletOrder, write_out
from p2p_aios.pump.parts import encode_rows
from p2p_aios.pump.source import open_source
from p2p_aios.tables import lines as reading
from p2p_aios.tables.csv_format import CsvFormat
from p2p_aios.tables.dataset import Consistency
from tests.pump.datasets import pump, rows_of, silent

CSV = '''\ufeffid,zip,price,big,word,day,at,none
-1,00123,1.50,99999999999999999999,"a,
""b""",2024-02-29,2024-02-29T12:00:00.000001Z,
2,12345,2,1,"",2024-03-01,,
'''


def test_csv_keeps_what_numbers_would_lose(tmp_path: Path) -> None:
    (tmp_path / "t.csv").write_text(CSV)
    made = pump(tmp_path / "t.csv", tmp_path / "out")
    at = datetime(2024, 2, 29, 12, 0, 0, 1, UTC)
    assert rows_of(tmp_path / "out", made) == [
        (-1, "00123", "1.50", "9" * 20, 'a,\n"b"', date(2024, 2, 29), at, None),
        (2, "12345", "2", "1", "", date(2024, 3, 1), None, None),
    ]


@given(st.lists(st.text(st.sampled_from('a",\n'), max_size=5), max_size=9), st.integers(0, 60))
def test_csv_is_cut_only_between_records(words: list[str], length: int) -> None:
    records = [f'"{word.replace(chr(34), chr(34) * 2)}",1\n' for word in words]
    ends, whole = [0], ""
    for record in records:
        whole += record
        ends.append(len(whole))
    cut = CsvFormat().end_of(whole[:length].encode())
    assert cut == max(end for end in ends if end <= length)


def test_many_parts_are_the_whole(tmp_path: Path) -> None:
    rows = [(number, f'"{number}\n"') for number in range(3000)]
    lines = "".join(f'{number},"{word.replace(chr(34), chr(34) * 2)}"\n' for number, word in rows)
    (tmp_path / "t.csv").write_text("id,word\n" + lines)
    objects = (json.dumps({"id": number, "word": word}) + "\n" for number, word in rows)
    (tmp_path / "t.jsonl").write_text("".join(objects))
    for name in ("t.csv", "t.jsonl"):
        made = pump(tmp_path / name, tmp_path / f"{name}-out", part_rows=200)
        assert len(made.tables[0].chunks) >= 10
        assert rows_of(tmp_path / f"{name}-out", made) == rows


def test_a_later_value_of_another_type_is_no_silent_loss(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(reading, "FIRST_BYTES", 100)
    lines = "".join(f"{number},word\n" for number in range(50))
    (tmp_path / "t.csv").write_text(f"id,word\n{lines}hidden,x\n")
    with pytest.raises(Invalid, match=r"value_unfit.*'id'") as caught:
        pump(tmp_path / "t.csv", tmp_path / "out")
    assert "hidden" not in str(caught.value)
    (tmp_path / "t.csv").write_text(f"id,word\n{lines}007,x\n")
    with pytest.raises(Invalid, match=r"value_unfit.*'id'"):
        pump(tmp_path / "t.csv", tmp_path / "out1")
    (tmp_path / "short.csv").write_text("id,word\n1,hidden\n2\n")
    with pytest.raises(Invalid, match="data_file_malformed") as caught:
        pump(tmp_path / "short.csv", tmp_path / "out2")
    assert "hidden" not in str(caught.value)


@pytest.mark.parametrize(
    ("preface", "separator", "end"),
    [
        ("", ";", "\r\n"),
        ("", "\t", "\n"),
        ("", ",", "\r"),
        ("\n", ",", "\n"),
        ('"sep=|"\n', "|", "\n"),
        ("\ufeffsep=|\r\n", "|", "\r\n"),
    ],
)
def test_csv_of_spreadsheets_and_people(
    tmp_path: Path, preface: str, separator: str, end: str
) -> None:
    lines = [("id", 'size"'), ("1", '5" disk'), ("2", '"ü,\n"";"'), ("3", "x")]
    text = preface + "".join(separator.join(line) + end for line in lines)
    (tmp_path / "t.csv").write_bytes(text.encode())
    made = pump(tmp_path / "t.csv", tmp_path / "out", part_rows=1)
    assert rows_of(tmp_path / "out", made) == [(1, '5" disk'), (2, 'ü,\n";'), (3, "x")]


def test_unclear_numbers_stay_text(tmp_path: Path) -> None:
    texts = ("0x1F", " 007", "12345678901234567.25", "1.234", "1,5")
    texts += ("9007199254740993.0", "1e400", "1e-400")
    numbers = ("0.30000000000000004", "1.000000000000000056e-01")
    (tmp_path / "t.csv").write_text("a;b;c;d;e;f;g;h;i;j\n" + ";".join(texts + numbers))
    made = pump(tmp_path / "t.csv", tmp_path / "out")
    assert rows_of(tmp_path / "out", made) == [(*texts, *map(float, numbers))]


@pytest.mark.parametrize(
    ("name", "data", "cause"),
    [
        ("t.csv", b"", "is empty"),
        ("t.csv", b"name;price, EUR\nA;1,5\n", "name the separator"),
        ("t.csv", b'a,b\n1,"x\n2,y\n3,"z\n4,w\n', "line 2: a quote is not closed"),
        ("t.csv", b'a,b\n1,"open\n2,x\n', "line 2: a quote is not closed"),
        ("t.csv", b"a,b\n1,2\n\n3,4,5\n", "line 4: it has 3 values instead of 2"),
    ],
)
def test_a_refusal_names_its_cause(tmp_path: Path, name: str, data: bytes, cause: str) -> None:
    (tmp_path / name).write_bytes(data)
    with pytest.raises(Invalid, match=f"data_file_malformed.*{cause}"):
        pump(tmp_path / name, tmp_path / "out")


@pytest.mark.parametrize(
    ("written", "expected"),
    [
        (["18446744073709551615", "1"], ["18446744073709551615", "1"]),
        (["0.5", "-9007199254740993", "null"], ["0.5", "-9007199254740993", None]),
        (['{"b": [18446744073709551615]}'], ['{"b": [18446744073709551615]}']),
        (["9007199254740993"], [9007199254740993]),
        (["1e300", "9007199254740992"], [1e300, 2.0**53]),
    ],
)
def test_integers_of_json_keep_their_digits(
    tmp_path: Path, written: list[str], expected: list[object]
) -> None:
    (tmp_path / "t.jsonl").write_text("".join(f'{{"a": {each}, "c": 0.1}}\n' for each in written))
    made = pump(tmp_path / "t.jsonl", tmp_path / "out")
    assert rows_of(tmp_path / "out", made) == [(each, 0.1) for each in expected]


@pytest.mark.parametrize("later", ["9007199254740993", "true", "[1]"])
def test_a_later_json_value_that_does_not_fit_can_be_read_as_text(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, later: str
) -> None:
    monkeypatch.setattr(reading, "FIRST_BYTES", 16)
    (tmp_path / "t.jsonl").write_text(f'{{"a": 0.50}}\n\n{{"a": {later}}}\n')
    with pytest.raises(Invalid, match=r"value_unfit.*--text a"):
        pump(tmp_path / "t.jsonl", tmp_path / "refused")
    made = pump(tmp_path / "t.jsonl", tmp_path / "out", text=("a",))
    assert rows_of(tmp_path / "out", made) == [("0.50",), (later,)]


def test_json_with_words_among_numbers_can_be_read_as_text(tmp_path: Path) -> None:
    (tmp_path / "t.jsonl").write_text('{"n": 1, "a": 7}\n{"n": 2, "a": "ü"}\n')
    with pytest.raises(Invalid, match=r"value_unfit.*--text a"):
        pump(tmp_path / "t.jsonl", tmp_path / "refused")
    made = pump(tmp_path / "t.jsonl", tmp_path / "out", text=("a",))
    assert rows_of(tmp_path / "out", made) == [(1, "7"), (2, "ü")]


def test_the_rows_decide_between_two_separators(tmp_path: Path) -> None:
    (tmp_path / "t.csv").write_text("name;price, EUR, net\nA;1,5\n")
    made = pump(tmp_path / "t.csv", tmp_path / "out")
    assert rows_of(tmp_path / "out", made) == [("A", "1,5")]


def test_a_part_with_only_nulls_is_kept(tmp_path: Path) -> None:
    (tmp_path / "t.csv").write_text("a\n1\n" + "\n" * 9)
    made = pump(tmp_path / "t.csv", tmp_path / "out", part_rows=2)
    assert rows_of(tmp_path / "out", made) == [(1,), *[(None,)] * 9]


def test_one_column_can_be_null(tmp_path: Path) -> None:
    (tmp_path / "t.csv").write_bytes(b"a\r\n1\r\n\r\n2")
    made = pump(tmp_path / "t.csv", tmp_path / "out")
    assert rows_of(tmp_path / "out", made) == [(1,), (None,), (2,)]
    (tmp_path / "twice.csv").write_text("a,a\n1,2\n")
    (table,) = pump(tmp_path / "twice.csv", tmp_path / "out2").tables
    assert [column.name for column in table.columns] == ["a (1 of 2)", "a (2 of 2)"]


def test_a_table_goes_through_all_files(tmp_path: Path) -> None:
    table = pa.table(
        {
            "id": pa.array([1, 2]),
            "exact": pa.array([Decimal("1.50"), None], pa.decimal128(30, 2)),
            "word": pa.array(["", None]),
            "raw": pa.array([b"\x00\xff", None]),
            "list": pa.array([[1, 2], None]),
        }
    )
    pq.write_table(table, tmp_path / "t.parquet", row_group_size=1)
    made = pump(tmp_path / "t.parquet", tmp_path / "out", part_rows=1)
    assert len(made.tables[0].chunks) == 2
    for name in ("b.parquet", "b.csv", "b.jsonl"):
        place = parse_place(str(tmp_path / name))
        write_out(tmp_path / "out", place, OutletOrder(), silent)
        with pytest.raises(Invalid, match="table_exists"):
            write_out(tmp_path / "out", place, OutletOrder(), silent)
        write_out(tmp_path / "out", place, OutletOrder(if_exists=IfExists.REPLACE), silent)
    assert pq.read_table(tmp_path / "b.parquet").equals(table)
    assert (tmp_path / "b.csv").read_text().splitlines()[1] == '1,1.50,"","AP8=","[1, 2]"'
    first = json.loads((tmp_path / "b.jsonl").read_text().splitlines()[0])
    assert first == {"id": 1, "exact": "1.50", "word": "", "raw": "AP8=", "list": [1, 2]}


def test_keys_and_amounts_need_little_space() -> None:
    """Each type comes back, also those that Parquet stores as integers."""
    small = pa.array([n % 100 for n in range(50_000)], pa.int8())
    kinds = [
        *(pa.int8(), pa.uint16(), pa.int32(), pa.int64(), pa.float64(), pa.bool_(), pa.string()),
        *(pa.date32(), pa.time64("us"), pa.timestamp("us"), pa.timestamp("us", "UTC")),
        *(pa.decimal128(9, 2), pa.decimal128(18, 2), pa.decimal128(19, 2), pa.decimal128(38, 9)),
    ]
    wide = {kind: small if "decimal" in str(kind) else small.cast("int64") for kind in kinds}
    wide[pa.date32()] = small.cast("int32")
    rows = pa.table({f"a.{kind}": values.cast(kind) for kind, values in wide.items()})
    assert pq.read_table(pa.BufferReader(encode_rows(rows))).equals(rows)
    keys = pa.table({"id": pa.array(range(50_000)), "amount": small.cast(pa.decimal128(12, 2))})
    assert len(encode_rows(keys)) < 5_000


def test_the_same_rows_keep_their_chunk() -> None:
    """A privacy budget knows a dataset by its chunks, so a new pyarrow must not change them."""
    numbers = range(50_000)
    rows = pa.table(
        {
            "id": numbers,
            "share": [n / 7 if n % 9 else None for n in numbers],
            "amount": pa.array([Decimal(n) / 100 for n in numbers], pa.decimal128(12, 2)),
            "time": pa.array(numbers, pa.timestamp("us", "UTC")),
            "note": [f"parquet-cpp-arrow version 27.0.{n}" for n in numbers],
        }
    )
    pinned = "32d5a1f8f1dc0520efebd7c9b074ae6a0a53796878d17734398c88354de7a08a"
    assert sha256(encode_rows(rows)).hexdigest() == pinned


@pytest.mark.parametrize("name", ["t.csv", "t.jsonl", "t.parquet"])
def test_a_file_that_changes_is_told(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    """Also to processes elsewhere, which get the same source."""
    pq.write_table(pa.table({"id": range(9)}), tmp_path / "first.parquet")
    pump(tmp_path / "first.parquet", tmp_path / "first")
    write_out(tmp_path / "first", parse_place(str(tmp_path / name)), OutletOrder(), silent)
    assert pump(tmp_path / name, tmp_path / "calm").consistency is Consistency.ONE_STATE
    monkeypatch.chdir(tmp_path)
    source = open_source(parse_place(name), PumpOrder(name), 5)
    monkeypatch.chdir("/")
    sent = pickle.loads(pickle.dumps(source))
    assert (sent.readers, sent.is_protected) == (5, True)
    assert next(sent.read(0, None, None)) == next(source.read(0, None, None))
    take = copying._take_part

    def change(*given: Any) -> Any:
        os.utime(tmp_path / name, (0, 0))
        return take(*given)

    monkeypatch.setattr(copying, "_take_part", change)
    made = pump(tmp_path / name, tmp_path / "changed")
    assert (made.consistency, sent.is_protected) == (Consistency.UNPROTECTED, False)
