"""Clients and the explorer behind the real nginx, with the configuration of the manual."""

import re
import shutil
import socket
import webbrowser
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest
import trio

from p2p_aios.codec.cid import format_cid
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.rpc.http.local import open_in_browser
from p2p_aios.sdk import Client
from p2p_aios.sdk.explorer import serve_explorer
from p2p_aios.sdk.socket import open_socket
from p2p_aios.solo.chain import Solo
from tests.explorer.visiting import browsing, needs_chromium, visit
from tests.rpc.private_world import remove, serving_members
from tests.rpc.serving import DEFAULT
from tests.rpc.test_rpc_tls import secured
from tests.rpc.world import ALICE

MANUAL = Path(__file__).parents[2] / "docs/operators/operate.md"
NGINX = shutil.which("nginx") or shutil.which("/usr/sbin/nginx")
needs_nginx = pytest.mark.skipif(NGINX is None, reason="nginx is not installed")


@asynccontextmanager
async def behind_nginx(
    folder: Path, *, is_private: bool = True, upgrade: str = "$http_upgrade"
) -> AsyncIterator[tuple[Solo, str]]:
    """A chain and its URL. The certificate is in `folder`."""
    secured(folder)
    with socket.socket() as reserved:
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        place = f"127.0.0.1:{reserved.getsockname()[1]}"
        config = replace(DEFAULT, token="the token of the operator", urls=(f"https://{place}/rpc",))
        async with (
            serving_members(config, is_private=is_private) as served,
            trio.open_nursery() as nursery,
        ):
            (server,) = re.findall(r"```nginx\n(.*?)```", MANUAL.read_text(), re.DOTALL)
            for shown, own in (
                ("443", place),
                ("http://127.0.0.1:8645", served.url),
                ("/etc/aios", str(folder)),
                ("$http_upgrade", upgrade),
            ):
                assert shown in server
                server = server.replace(shown, own)
            kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
            drafts = "".join(f"{kind}_temp_path {kind};" for kind in kinds)
            (folder / "nginx.conf").write_text(
                "daemon off; master_process off; pid pid; error_log stderr; events {} "
                f"http {{ access_log off; {drafts} {server} }}"
            )
            command = [NGINX, "-e", "stderr", "-p", folder, "-c", "nginx.conf"]
            nursery.start_soon(trio.run_process, command)
            while not (folder / "pid").exists():
                await trio.sleep(0.01)
            yield served.backend, config.urls[0]
            nursery.cancel_scope.cancel()


@needs_nginx
async def test_a_member_signs_in_subscribes_and_moves_blobs(tmp_path: Path) -> None:
    large, ca_file = bytes(range(256)) * 8192, tmp_path / "rpc.crt"
    async with (
        behind_nginx(tmp_path) as (solo, url),
        Client(url, ca_file=ca_file) as stranger,
        Client(url, signer=lambda: ALICE, ca_file=ca_file) as member,
        member.subscribe_blocks() as blocks,
    ):
        final = await solo.finalize()
        assert (await anext(blocks)).header == final.block.header
        cid = await member.put_blob(large)
        assert await member.get_blob(cid) == large
        with pytest.raises(Invalid, match="members_only"):
            await stranger.blobs.size(cid)
        with pytest.raises(Invalid, match="members_only"):
            async with stranger.subscribe_blocks():
                pass
        await remove(solo, ALICE)
        with pytest.raises(Invalid, match="member_removed"):
            await anext(blocks)


@needs_nginx
async def test_a_proxy_without_websockets_is_named(tmp_path: Path) -> None:
    async with (
        behind_nginx(tmp_path, upgrade='""') as (_, url),
        Client(url, signer=ALICE, ca_file=tmp_path / "rpc.crt", tries=1) as member,
    ):
        with pytest.raises(Unavailable, match="must pass on the headers Upgrade"):
            async with member.subscribe_blocks():
                pass


@needs_nginx
@needs_chromium
@pytest.mark.slow
async def test_a_browser_sees_an_open_network_and_with_the_command_a_private_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    send, arguments = trio.open_memory_channel[str](1)
    monkeypatch.setattr(webbrowser, "open", partial(trio.from_thread.run, send.send))
    async with (
        behind_nginx(tmp_path / "open", is_private=False) as (_, public),
        behind_nginx(tmp_path) as (_, private),
        browsing(tmp_path / "browser") as browser,
        trio.open_nursery() as nursery,
    ):
        page = await nursery.start(serve_explorer, private, 0, tmp_path / "rpc.crt", ALICE)
        nursery.start_soon(open_in_browser, f"{page}/")
        file = await arguments.receive()
        assert page.rpartition("/")[2] not in file
        await browser.send("Security.setIgnoreCertificateErrors", ignore=True)
        for link, reached in ((public, public), (file, page)):
            await browser.send("Page.navigate", url=link)
            await browser.until(
                f"location.href == '{reached}/' && !!document.querySelector('main h1')"
            )
            assert await visit(browser, "block/2") == "2"
        assert not browser.complaints
        await browser.send("Page.navigate", url=private)
        await browser.until("document.body?.innerText.includes('run `aios explorer`')")
        nursery.cancel_scope.cancel()


async def test_the_local_page_of_a_member_opens_only_with_its_link() -> None:
    async with (
        serving_members() as served,
        Client(served.url, signer=ALICE) as member,
        trio.open_nursery() as nursery,
    ):
        page, http = await nursery.start(serve_explorer, served.url, 0, None, ALICE), served.http
        blob, root = f"/blob/{format_cid(await member.put_blob(b'rows'))}", page.rpartition("/")[0]
        assert (await http.get(page + blob)).content == b"rows"
        for wrong in (root, page[:-1], f"{root}/%C3%A4", f"{root}/"):
            for path in ("/", blob, "/explorer/served.json"):
                assert (await http.get(wrong + path)).status_code == 403
        with pytest.raises(Invalid, match="link_wrong"):
            async with open_socket(root, None):
                pass
        for strange in ({"host": "other.example"}, {"origin": served.url}):
            assert (await http.get(page + blob, headers=strange)).status_code == 403
        nursery.cancel_scope.cancel()
