"""The RPC with real certificates: what clients trust, what they are told, and renewal."""

import ssl
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import httpx2
import pytest
import trio
from starlette.responses import PlainTextResponse

from p2p_aios.crypto.certificate import make_certificate
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.rpc import server
from p2p_aios.rpc.config import RpcConfig
from p2p_aios.rpc.http.access import SameSite
from p2p_aios.rpc.http.listening import open_listeners
from p2p_aios.sdk import Client
from p2p_aios.sdk.explorer import serve_explorer
from p2p_aios.sdk.socket import open_socket
from tests.rpc.serving import serving
from tests.rpc.test_rpc_sign_in import GIFT, public
from tests.rpc.world import ALICE


def secured(folder, config=None, names=("127.0.0.1",), days=(-1, 1)):
    """Write a new certificate into `folder`. Returns the configuration that uses it."""
    period = (datetime.now(UTC) + timedelta(days=each) for each in days)
    certificate, key = make_certificate(names, *period)
    folder.mkdir(exist_ok=True)
    (folder / "rpc.crt").write_bytes(certificate)
    (folder / "rpc.key").write_bytes(key)
    files = {"tls_certificate": str(folder / "rpc.crt"), "tls_key": str(folder / "rpc.key")}
    return replace(config or public(), **files)


async def expect(kind, match, url, ca_file=None):
    """Calls and subscriptions are told the same."""
    async with Client(url, ca_file=ca_file, tries=1) as client:
        with pytest.raises(kind, match=match):
            await client.status()
        with pytest.raises(kind, match=match):
            async with client.subscribe_blocks():
                pass


async def test_calls_blobs_subscriptions_and_the_explorer_over_tls(tmp_path):
    config, large = secured(tmp_path), bytes(range(256)) * 8192
    trusted = config.tls_certificate
    async with (
        serving(config) as served,
        Client(served.url, signer=ALICE, ca_file=trusted) as client,
    ):
        assert served.url.startswith("https://")
        async with client.subscribe_blocks() as blocks:
            await client.send(ALICE, GIFT)
            await served.backend.finalize()
            assert (await anext(blocks)).transactions == 1
        assert await client.get_blob(await client.put_blob(large)) == large
        async with trio.open_nursery() as nursery:
            page = await nursery.start(serve_explorer, served.url, 0, trusted)
            async with open_socket(page, None) as socket:
                assert (await socket.call("node.status", {}))["height"] == 1
            nursery.cancel_scope.cancel()


@pytest.mark.parametrize(
    ("made", "why"),
    [
        ({"days": (-2, -1)}, "has expired"),
        ({"days": (1, 2)}, "not valid yet"),
        ({"names": ("node.test",)}, "another name"),
    ],
)
async def test_a_wrong_certificate_is_named(tmp_path, made, why):
    config = secured(tmp_path, **made)
    async with serving(config) as served:
        await expect(
            Unavailable, f"certificate_untrusted.*{why}", served.url, config.tls_certificate
        )


async def test_an_unknown_certificate_and_the_wrong_scheme_are_named(tmp_path, monkeypatch):
    monkeypatch.setattr(server, "_is_local", lambda *_: False)
    async with serving(secured(tmp_path)) as served, serving(backend=served.backend) as plain:
        await expect(Unavailable, "certificate_untrusted.*AIOS_CA_FILE", served.url)
        await expect(Invalid, "tls_required.*https://", served.url.replace("https", "http"))
        await expect(Unavailable, "tls_absent", plain.url.replace("http", "https"))


async def test_programs_on_the_machine_of_the_node_need_no_tls(tmp_path):
    """The checks of data cards and `aios doctor` rely on this."""
    for config in (RpcConfig(port=0), public()):
        async with serving(secured(tmp_path, config, ("node.test",))) as served:
            url = served.url.replace("https", "http")
            async with Client(url) as client:
                assert (await client.status()).height == 0


@pytest.mark.parametrize(
    ("url", "status"),
    [
        ("http://rebound.test", 403),
        ("https://node.test", 200),
        ("http://proxy.test", 200),
        ("http://192.0.2.1", 200),
        ("http://localhost", 200),
    ],
)
async def test_an_open_node_takes_an_unknown_name_only_with_tls(url, status):
    """Its own machine needs no TLS, so a page there could reach it by DNS rebinding."""
    app = SameSite(PlainTextResponse("ok"), is_loopback=False, urls=["https://proxy.test/aios"])
    async with httpx2.AsyncClient(transport=httpx2.ASGITransport(app)) as http:
        assert (await http.get(url)).status_code == status


async def test_a_renewed_certificate_is_used_and_half_of_one_is_not(tmp_path):
    config = secured(tmp_path / "live")
    secured(tmp_path / "new")
    old = tmp_path / "old.crt"
    old.write_bytes((tmp_path / "live/rpc.crt").read_bytes())
    async with serving(config) as served:
        (tmp_path / "new/rpc.crt").replace(config.tls_certificate)
        async with Client(served.url, ca_file=old) as before:
            await before.status()
            (tmp_path / "new/rpc.key").replace(config.tls_key)
            async with Client(served.url, ca_file=config.tls_certificate) as after:
                assert (await after.status()).height == (await before.status()).height
        await expect(Unavailable, "certificate_untrusted", served.url, old)


async def test_the_file_of_authorities_as_people_save_it(tmp_path, monkeypatch):
    config, file = secured(tmp_path), tmp_path / "ca.pem"
    other = secured(tmp_path / "other")
    text = "".join([await trio.Path(c.tls_certificate).read_text() for c in (other, config)])
    monkeypatch.setenv("AIOS_CA_FILE", str(file))
    async with serving(config) as served:
        file.write_text(f"# Zürich\n{text}", "utf-8-sig", newline="\r\n")
        async with Client(served.url) as client:
            assert (await client.status()).height == 0
    file.write_text(text, "utf-16")
    with pytest.raises(Invalid, match="save it as UTF-8"):
        Client(served.url)
    file.write_text("")
    for wrong in (file, tmp_path, tmp_path / "absent", config.tls_key):
        with pytest.raises(Invalid, match="ca_file_unusable"):
            Client(served.url, ca_file=wrong)


async def test_bad_files_stop_the_start(tmp_path):
    config, other = secured(tmp_path / "a"), secured(tmp_path / "b")
    for change, why in (
        ({"tls_key": other.tls_key}, "belong together"),
        ({"tls_key": None}, "belong together"),
        ({"tls_key": str(tmp_path / "absent.key")}, "absent.key"),
        ({"tls_certificate": None}, "needs rpc.tls_certificate"),
    ):
        with pytest.raises(Invalid, match=f"certificate_unusable.*{why}"):
            await open_listeners(replace(config, **change))


async def test_a_hello_that_ends_with_the_idle_time_harms_nobody(tmp_path, monkeypatch):
    monkeypatch.setattr("p2p_aios.rpc.http.connection.IDLE_S_MAX", 0.05)
    sent = ssl.MemoryBIO()
    with pytest.raises(ssl.SSLWantReadError):
        ssl.create_default_context().wrap_bio(ssl.MemoryBIO(), sent, False, "node").do_handshake()
    hello, config = sent.read(), secured(tmp_path)
    async with serving(config) as served:
        for step in range(20):
            async with await trio.open_tcp_stream("127.0.0.1", served.port) as stream:
                await stream.send_all(hello[:1])
                await trio.sleep(0.047 + step / 4000)
                with suppress(trio.BrokenResourceError):
                    await stream.send_all(hello[1:])
                await trio.sleep(0.005)
        monkeypatch.undo()
        async with Client(served.url, ca_file=config.tls_certificate) as client:
            assert (await client.status()).height == 0


async def test_beyond_loopback_it_does_not_listen_without_a_certificate():
    with pytest.raises(Invalid, match=r"tls_required.*aios node certificate"):
        await open_listeners(replace(public(), host="0.0.0.0"))
