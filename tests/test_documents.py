"""Reading files that people write: nothing waits for ever, nothing is read in two ways."""

import os
import threading
from decimal import Decimal
from pathlib import Path

import pytest

from p2p_aios import documents
from p2p_aios.documents import (
    FileMalformed,
    FileMissing,
    FileUnreadable,
    decode_text,
    find_dangling,
    parse_json,
    parse_toml,
    read_file,
    shown,
)

SECRET = "7f" * 32


def test_a_file_is_read_up_to_its_bound(tmp_path: Path) -> None:
    file = tmp_path / "file"
    file.write_bytes(b"12345")
    assert read_file(file, 5) == b"12345"
    with pytest.raises(FileMalformed, match="larger than 4"):
        read_file(file, 4)


def test_what_is_no_file(tmp_path: Path) -> None:
    with pytest.raises(FileMissing):
        read_file(tmp_path / "none", 9)
    (tmp_path / "link").symlink_to(tmp_path / "none")
    with pytest.raises(FileUnreadable, match="a link to a file that does not exist"):
        read_file(tmp_path / "link", 9)
    with pytest.raises(FileUnreadable, match="a folder"):
        read_file(tmp_path, 9)
    with pytest.raises(FileUnreadable):
        read_file(Path("a\0b"), 9)


def test_a_pipe_that_nobody_writes_to_ends_the_wait(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(documents, "PIPE_WAIT_S", 0.01)
    os.mkfifo(tmp_path / "pipe")
    with pytest.raises(FileUnreadable, match="it delivered no data"):
        read_file(tmp_path / "pipe", 9)


def test_a_pipe_is_read_to_its_end(tmp_path: Path) -> None:
    pipe = tmp_path / "pipe"
    os.mkfifo(pipe)
    writer = threading.Thread(target=pipe.write_bytes, args=(b"a\n" * 100_000,))
    writer.start()
    assert read_file(pipe, 1 << 20) == b"a\n" * 100_000
    writer.join(10)


def test_one_line_does_not_wait_for_the_end() -> None:
    reader, writer = os.pipe()
    try:
        os.write(writer, b"first\nsecond")
        assert read_file(Path(f"/dev/fd/{reader}"), 6, is_line=True) == b"first\n"
    finally:
        os.close(reader)
        os.close(writer)


def test_text_of_other_editors() -> None:
    assert decode_text(b"\xef\xbb\xbfa = 1") == "a = 1"
    with pytest.raises(FileMalformed, match="save it as UTF-8"):
        decode_text("a = 1".encode("utf-16"))
    with pytest.raises(FileMalformed, match="not UTF-8"):
        decode_text("é".encode("latin-1"))


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ('{"a": 1, "b": {"seats": 2, "seats": 3}}', "seats appears twice"),
        ('{"a": NaN}', "NaN is not a number"),
        ("{'a': 1}", "line 1, column 2"),
        ("[" * 100_000, "nested too deeply"),
        ("9" * 5000, "a number is too long"),
        ("", "line 1, column 1"),
    ],
)
def test_json_that_is_refused(text: str, why: str) -> None:
    with pytest.raises(FileMalformed, match=why):
        parse_json(text)


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("a = 1\na = 2\n", "line 2, column 6: write `name = value` once"),
        ("[a]\n[a]", "line 2.* once"),
        ("x = {b = 1, b = 2}", "line 1.* once"),
        ('x = "', "line 1, column 6.* quotes"),
        ("x = y", "line 1, column 5"),
        ("x = " + "[" * 100_000, "nested too deeply"),
        ("x = " + "9" * 5000, "a number is too long"),
    ],
)
def test_toml_that_is_refused(text: str, why: str) -> None:
    with pytest.raises(FileMalformed, match=why):
        parse_toml(text)


def test_numbers_keep_their_decimals() -> None:
    for parse, text in ((parse_json, "1e" + "9" * 30), (parse_toml, "x = 1e" + "9" * 30)):
        with pytest.raises(FileMalformed, match="too long"):
            parse(text, Decimal)
    assert parse_json("0.1") == Decimal("0.1")
    assert parse_toml("x = 0.1", Decimal) == {"x": Decimal("0.1")}


@pytest.mark.parametrize(
    "name",
    [SECRET, str(int(SECRET, 16)), f"-----BEGIN PRIVATE KEY-----\n{SECRET}/{SECRET}", f"/{SECRET}"],
)
def test_a_secret_in_place_of_a_name_is_not_repeated(tmp_path: Path, name: str) -> None:
    for path in (Path(name), tmp_path / name):
        with pytest.raises((FileMissing, FileUnreadable)) as caught:
            read_file(path, 9)
        assert SECRET[:8] not in str(caught.value)
        assert name[:8] not in str(caught.value)
    assert shown(tmp_path / "peer.pem") == str(tmp_path / "peer.pem")


def test_a_link_on_the_way_that_leads_nowhere(tmp_path: Path) -> None:
    (tmp_path / "disk").symlink_to("unmounted")
    assert find_dangling(tmp_path / "disk" / "data") == tmp_path / "disk"
    (tmp_path / "unmounted").mkdir()
    assert find_dangling(tmp_path / "disk" / "data") is None
