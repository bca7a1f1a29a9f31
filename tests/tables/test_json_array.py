"""A file that is one JSON array is read like JSON Lines."""

import json

import pytest

from p2p_aios.errors import Invalid
from p2p_aios.tables import json_array
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.reader import load_table

ROWS = [{"text": text, "more": [{"n": 1}]} for text in ('a"}, {', "é\n]\\", "c")]


@pytest.mark.parametrize("block", [1, 50, 1000])
@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
@pytest.mark.parametrize(("indent", "lines"), [(None, [1, 2, 3]), (1, [2, 10, 18])])
def test_records_keep_values_and_lines(tmp_path, monkeypatch, block, encoding, indent, lines):
    monkeypatch.setattr(json_array, "BLOCK_BYTES", block)
    path = tmp_path / "rows.json"
    path.write_text(json.dumps(ROWS, indent=indent, ensure_ascii=False), encoding, newline="\r\n")
    loaded = load_table(path, TableOptions(encoding=encoding))
    assert (loaded.table.to_pylist(), loaded.lines.tolist()) == (ROWS, lines)


def test_the_numbers_that_python_writes_are_read(tmp_path):
    path = tmp_path / "rows.json"
    path.write_text(json.dumps([{"x": float("nan"), "id": 10**22 + 1}, {"x": 1.5, "id": 2}]))
    table = load_table(path).table
    assert table["x"][1].as_py() == 1.5
    assert str(table["id"][0].as_py()) == str(10**22 + 1)


@pytest.mark.parametrize(
    "text",
    ["[", "[]", "[1]", '[{"a":1}', '[{"a":1},]', '[{"a":1}{"a":1}]', '[{"a":1}]\n[{"a":1}]',
     '[[{"a":1}]]', '[{"a":1}}]', '[{"a":"\n"}]', '[{"a":1},2,{"a":1}]', '[{"a":}]'],
)  # fmt: skip
def test_what_is_no_whole_array_of_objects_is_refused(tmp_path, text):
    (tmp_path / "rows.json").write_text(text)
    with pytest.raises(Invalid, match="data_file_malformed"):
        load_table(tmp_path / "rows.json")


@pytest.mark.parametrize("value", ["[" * 50 + "]" * 50, '"' + "a" * 300 + '"'])
def test_the_limits_of_a_record_hold(tmp_path, monkeypatch, value):
    monkeypatch.setattr(json_array, "BLOCK_BYTES", 64)
    monkeypatch.setattr(json_array, "RECORD_BYTES_MAX", 256)
    (tmp_path / "rows.json").write_text(f'[{{"a": {value}}}]')
    with pytest.raises(Invalid, match="data_file_too_large"):
        load_table(tmp_path / "rows.json")
