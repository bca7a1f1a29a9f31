"""The explorer's files as the RPC serves them: headers, policy, and what no file may contain."""

import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from hashlib import sha256

import pytest

from compute.export.descriptions import REASONS
from p2p_aios.explorer.files import FOLDER, explorer_routes, read_files
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.rpc.config import RpcConfig
from p2p_aios.types.datasets import Use
from tests.rpc.serving import Served, serving

FILES = read_files()
OWN = {path: file for path, file in FILES.items() if not path.startswith("vendor/")}
SCRIPTS = {path: file.content.decode() for path, file in OWN.items() if path.endswith(".js")}


@asynccontextmanager
async def exploring() -> AsyncIterator[Served]:
    async with serving(routes=explorer_routes()) as served:
        yield served


async def test_the_page_and_the_rpc_share_an_address() -> None:
    async with exploring() as served:
        page = await served.http.get("/")
        assert page.status_code == 200
        assert page.headers["content-type"] == "text/html; charset=utf-8"
        assert (await served.call("node.status"))["result"]["height"] == 0


async def test_every_file_comes_with_the_policy() -> None:
    async with exploring() as served:
        for path, file in FILES.items():
            answer = await served.http.get(f"/explorer/{path}")
            assert answer.content == file.content
            policy = answer.headers["content-security-policy"].split("; ")
            assert {"default-src 'none'", "script-src 'self'", "style-src 'self'"} <= set(policy)
            assert "unsafe" not in answer.headers["content-security-policy"]
            assert answer.headers["x-content-type-options"] == "nosniff"
            assert "access-control-allow-origin" not in answer.headers


async def test_a_node_says_that_it_serves_the_page_itself() -> None:
    async with exploring() as served:
        assert (await served.http.get("/explorer/served.json")).json() == {"local": False}


async def test_a_file_that_is_known_is_not_sent_again() -> None:
    async with exploring() as served:
        tag = (await served.http.get("/")).headers["etag"]
        again = await served.http.get("/", headers={"if-none-match": tag})
        assert (again.status_code, again.content) == (304, b"")
        other = await served.http.get("/", headers={"if-none-match": '"other"'})
        assert other.status_code == 200


async def test_files_are_compressed_for_who_wants_it() -> None:
    """All that the first page loads, together."""
    first = [path for path in FILES if path.startswith(("frame/", "pages/")) or "/" not in path]
    first += [path for path in FILES if path.startswith("vendor/htm")]
    async with exploring() as served:
        sent = 0
        for path in first:
            answer = await served.http.get(f"/explorer/{path}")
            assert answer.headers["content-encoding"] == "gzip"
            sent += int(answer.headers["content-length"])
        assert sent < 150_000
        plain = await served.http.get("/", headers={"accept-encoding": "identity"})
        assert "content-encoding" not in plain.headers
        assert plain.content == FILES["index.html"].content


@pytest.mark.parametrize(
    "path", ["files.py", "vendor/README.md", "../rpc/app.py", "%2e%2e/rpc/app.py", "frame", ""]
)
async def test_nothing_else_is_served(path: str) -> None:
    async with exploring() as served:
        assert (await served.http.get(f"/explorer/{path}")).status_code == 404


@pytest.mark.parametrize(
    "headers", [{"host": "evil.example"}, {"origin": "http://evil.example"}], ids=["host", "origin"]
)
async def test_pages_of_other_sites_get_nothing(headers: dict[str, str]) -> None:
    async with exploring() as served:
        assert (await served.http.get("/", headers=headers)).status_code == 403
        assert (await served.http.get("/explorer/style.css", headers=headers)).status_code == 403


async def test_the_page_needs_no_token() -> None:
    config = RpcConfig(port=0, token="a token of some length")
    async with serving(config, routes=explorer_routes()) as served:
        assert (await served.http.get("/")).status_code == 200


def test_the_index_has_no_inline_script_or_style() -> None:
    index = FILES["index.html"].content.decode()
    assert re.findall(r"<script[^>]*>([^<]*)</script>", index) == [""]
    assert not re.search(r"<style|\sstyle=|\son\w+=", index)


def test_scripts_make_no_html_from_text_and_load_nothing_from_elsewhere() -> None:
    banned = re.compile(
        r"innerHTML|outerHTML|insertAdjacent|document\.write|\beval\(|new Function|https?://"
    )
    assert len(SCRIPTS) > 20
    assert {
        path: banned.findall(text) for path, text in SCRIPTS.items() if banned.search(text)
    } == {}


def test_every_import_names_a_file_that_is_served() -> None:
    imports = re.compile(r"""(?:from\s+|import\()["']([^"']+)["']""")
    missing = [
        (path, name)
        for path, text in SCRIPTS.items()
        for name in imports.findall(text)
        if not (FOLDER / path).parent.joinpath(name).resolve().is_file()
    ]
    assert missing == []


def test_files_of_others_are_unchanged() -> None:
    """The table names each, with its hash."""
    table = (FOLDER / "vendor" / "README.md").read_text()
    listed = dict(re.findall(r"^\| `([^`]+)` .* `([0-9a-f]{64})` \|$", table, re.MULTILINE))
    kept = {
        path.removeprefix("vendor/"): sha256(file.content).hexdigest()
        for path, file in FILES.items()
        if path.startswith("vendor/")
    }
    assert listed == kept


def test_the_pages_have_words_for_every_reason() -> None:
    """`aios learn why` has them too. Only who asks for a worker by name can learn `not_seated`."""
    table = SCRIPTS["pages/learning/reasons.js"].split("const REASONS = {")[1].split("};")[0]
    assert {*re.findall(r"^  (\w+): \[", table, re.M)} == REASONS.keys() - {"not_seated"}


def test_the_pages_have_words_for_every_event() -> None:
    table = SCRIPTS["frame/happenings.js"].split("const HAPPENINGS = {")[1].split("\n};")[0]
    events = {event.__name__ for chapter in RULEBOOK.chapters for event in chapter.events}
    assert {*re.findall(r"^  (\w+): \[", table, re.M)} == events


def test_the_pages_have_words_for_all_terms_of_use() -> None:
    table = SCRIPTS["pages/data/terms.js"].split("const TERMS = {")[1].split("\n};")[0]
    assert {*re.findall(r"^  (\w+): \[", table, re.M)} == {use.name.lower() for use in Use}
