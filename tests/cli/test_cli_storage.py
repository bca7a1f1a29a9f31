"""`aios storage` against a served node."""

import random
from dataclasses import replace
from io import BytesIO
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, Mock

import httpx
import pytest

from p2p_aios.codec.cid import DAG_PB, cid_of, format_cid, fragment_cid, parse_cid
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Unavailable
from p2p_aios.sdk.storage import StorageClient
from p2p_aios.storage.objects.car import read_blocks
from p2p_aios.storage.objects.decoding import read_map
from tests.cli.conftest import Node, Run
from tests.rpc.test_openrpc import FILE
from tests.rpc.world import ALICE, BOB
from tests.storage.objects.test_unixfs import node

DATA = random.Random(1).randbytes(5 << 20)
"""More than a segment."""


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, keys: object, node: Node) -> Path:
    """A working folder, with a node and keys."""
    assert keys
    assert node.url
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("AIOS_KEY", "alice")
    (tmp_path / "large.bin").write_bytes(DATA)
    return tmp_path


def test_files_come_back_although_fragments_are_lost(run: Run, node: Node, folder: Path) -> None:
    stored = run("storage", "put", "large.bin")
    object, name = stored.out.split()
    assert name == "large.bin"
    assert "keep a copy" in stored.err
    blobs = node.backend.blobs
    map_ = read_map(blobs.get(parse_cid(object)) or b"")
    for row in map_.rows:
        for root in row[1:4]:
            blobs.remove(fragment_cid(root))
    refused = run("storage", "get", object, "--json")
    assert refused.json["error"]["code"] == "file_exists"
    assert run("storage", "get", object, "--out", "back.bin").code == 0
    assert (folder / "back.bin").read_bytes() == DATA
    run("storage", "get", object, "--from", "4194300", "--length", "20", "-o", "part.bin")
    assert (folder / "part.bin").read_bytes() == DATA[4194300:4194320]
    assert run("storage", "health", object, "--json").json["state"] == "damaged"
    assert run("storage", "repair", object, "--json").json["restored_fragments"] == 6
    assert run("storage", "repair", object, "--json").json["restored_fragments"] == 0
    healthy = run("storage", "health", object, "--json").json
    assert (healthy["state"], healthy["readable_columns"]) == ("complete", 7)


def test_no_file_is_lost_silently(run: Run, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (folder / "odd").mkdir()
    for name in (".unfinished", "z"):
        (folder / "odd" / name).write_text(name)
    object = run("storage", "put", "odd", "--json").json["object"]
    run("storage", "get", object, "--out", "again")
    assert {path.read_text() for path in (folder / "again").iterdir()} == {".unfinished", "z"}
    assert "[file_exists]" in run("storage", "get", object, "--length", "1", "-o", "large.bin").err
    (folder / "odd" / "\udcfc").touch()
    for path in ("odd", "odd/\udcfc"):
        assert "is not UTF-8" in run("storage", "put", path).err
    with monkeypatch.context() as patch:
        patch.setattr("os.scandir", Mock(side_effect=PermissionError(13, "denied", "again")))
        assert "[file_unreadable]" in run("storage", "put", "again").err


def test_folders_are_packed_and_listed_until_they_are_removed(run: Run, folder: Path) -> None:
    (folder / "many" / "deep").mkdir(parents=True)
    for number in range(30):
        (folder / "many" / "deep" / f"{number}.txt").write_bytes(b"x" * number)
    object = run("storage", "put", "many", "--json").json["object"]
    (listed,) = run("storage", "ls", "--json").json
    assert (listed["object"], listed["name"], listed["bytes"]) == (object, "many", 435)
    assert listed["stored_bytes"] < 5000
    assert run("storage", "ls", "--key", "bob", "--json").json == []
    run("storage", "get", object, "--out", "again")
    for number in range(30):
        assert (folder / "again" / "deep" / f"{number}.txt").read_bytes() == b"x" * number
    removed = run("storage", "rm", object)
    assert removed.code == 0
    assert run("storage", "ls", "--json").json == []
    assert run("storage", "rm", object, "--json").json["error"]["code"] == "unknown_object"


def test_others_need_a_grant_and_then_only_the_name(run: Run, node: Node, folder: Path) -> None:
    (folder / "a.txt").write_bytes(b"for you")
    object = run("storage", "put", "a.txt", "--json").json["object"]
    locked = run("storage", "get", object, "--out", "b.txt", "--key", "bob", "--json")
    assert locked.json["error"]["code"] == "object_locked"
    node.call(node.backend.act, (ALICE, replace(FILE, map=parse_cid(object))))
    granted = run("storage", "grant", object, "bob", "--json")
    assert granted.json["granted"] == format_address(BOB.address)
    assert run("storage", "get", object, "--out", "b.txt", "--key", "bob").code == 0
    assert (folder / "b.txt").read_bytes() == b"for you"
    (listed,) = run("storage", "deals", "--json").json
    assert (listed["object"], listed["columns"]) == (object, "0 of 2")
    assert run("storage", "deals", object, "--json").json["map"] == object


def test_new_keys_give_a_new_name(run: Run, folder: Path) -> None:
    (folder / "a.txt").write_bytes(b"mine")
    object = run("storage", "put", "a.txt", "--json").json["object"]
    renewed = run("storage", "revoke", object, "--json").json["object"]
    assert renewed != object
    assert run("storage", "get", renewed, "--out", "d.txt").code == 0
    assert (folder / "d.txt").read_bytes() == b"mine"
    assert [each["object"] for each in run("storage", "ls", "--json").json] == [renewed]


def test_an_archive_has_the_cid_of_ipfs(run: Run, folder: Path) -> None:
    (folder / "a.txt").write_bytes(b"hello")
    object = run("storage", "put", "a.txt", "--json").json["object"]
    exported = run("storage", "export", object, "--out", "a.car", "--json").json
    assert exported["cid"] == format_cid(cid_of(b"hello"))
    assert (folder / "a.car").read_bytes().endswith(b"hello")


def test_a_published_file_is_served_to_everybody(run: Run, node: Node, folder: Path) -> None:
    """To IPFS programs block by block, as the Trustless Gateway Specification says."""
    published = run("storage", "publish", "large.bin", "--json").json
    assert published["url"] == f"{node.url.rstrip('/')}/ipfs/{published['cid']}"
    first = format_cid(cid_of(DATA[: 1 << 18]))
    for address, wanted in (
        (f"{node.url}/ipfs/{first}?format=raw", {}),
        (f"{node.url}/ipfs/{first}", {"accept": "application/vnd.ipld.raw"}),
    ):
        block = httpx.get(address, headers=wanted, trust_env=False)
        assert block.content == DATA[: 1 << 18]
        assert block.headers["content-type"] == "application/vnd.ipld.raw"
        assert block.headers["etag"] == f'"{first}"'
    root = httpx.get(f"{published['url']}?format=raw", trust_env=False).content
    assert format_cid(cid_of(root, DAG_PB)) == published["cid"]
    archive = BytesIO(httpx.get(f"{published['url']}?format=car", trust_env=False).content)
    (_, node_), *leaves = read_blocks(archive)
    assert node_ == root
    assert b"".join(data for _, data in leaves) == DATA
    cid = published["cid"]
    assert run("storage", "get", cid, "--json").json["file"] == cid
    assert (folder / cid).read_bytes() == DATA
    part = ("--from", "262140", "--length", "9")
    assert run("storage", "get", cid, "--out", "part", *part).code == 0
    assert (folder / "part").read_bytes() == DATA[262140:262149]
    assert cid_of(DATA[: 1 << 18]) in root
    assert published["download"] == f"{published['url']}?filename=large.bin"
    assert httpx.get(published["url"], trust_env=False).content == DATA
    assert run("storage", "publish", "nothing", "--json").json["error"]["code"] == (
        "storage_file_unreadable"
    )


async def test_a_file_of_strangers_must_fit_on_the_disk(tmp_path: Path) -> None:
    """A few blocks can make a file of any size."""
    root = node(cid_of(b"x"), size=1 << 60)
    client: Any = SimpleNamespace(blobs=SimpleNamespace(find=AsyncMock(return_value=root)))
    with pytest.raises(Unavailable, match="disk_too_full"):
        await StorageClient(client).get(cid_of(root, DAG_PB), tmp_path / "file")
    assert [*tmp_path.iterdir()] == []
