"""Clients behind a real squid. Only squid knows the address of `node.test`."""

import socket
import ssl
import subprocess
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial

import httpx
import pytest
import trio
from cryptography import x509
from huggingface_hub.utils import _http

from compute.pretrained import hub as pretrained
from compute.sdk.hub_client import HubClient
from p2p_aios.bitcoin.core import Core
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.sdk import Client, subscription
from p2p_aios.sdk.authorities import read_authorities
from p2p_aios.sdk.socket import open_socket
from p2p_aios.system.proxies import find_proxy
from testnet.folder.ports import choose_ports
from testnet.lab.qa.proxy import LOGIN, SQUID, open_squid
from tests.rpc.serving import serving
from tests.rpc.test_rpc_sign_in import GIFT, public
from tests.rpc.test_rpc_tls import expect, secured
from tests.rpc.world import ALICE

WITH_TLS = "https_port 127.0.0.1:{port} tls-cert=hospital.crt tls-key=hospital.key"
INSPECTING = """\
http_port 127.0.0.1:{port} ssl-bump tls-cert=hospital.crt tls-key=hospital.key
sslcrtd_program /usr/lib/squid/security_file_certgen
sslcrtd_children 1 startup=1
acl hello at_step SslBump1
ssl_bump peek hello
ssl_bump bump all
tls_outgoing_options cafile=rpc.crt
sslproxy_cert_sign signTrusted all
"""


@pytest.mark.parametrize(
    ("listed", "direct", "proxied"),
    [
        ("", "localhost 127.0.0.9:1 [::1] 0.0.0.0 [::ffff:127.0.0.1]", "a.test localhost.test"),
        ("*", "a.test 192.0.2.1", ""),
        ("A.test, .b.test *.c.test,,", "a.test x.a.test. b.test x.c.test", "aa.test a.test.x"),
        ("a.test:443,[2001:db8::1]:7", "a.test [2001:db8::1]:7", "a.test:7 [2001:db8::1]"),
        ("192.0.2.1/25,2001:db8::/32,2.200,/,:", "192.0.2.9 [2001:db8::5]", "192.0.2.200 a.test"),
    ],
)
def test_no_proxy(monkeypatch, listed, direct, proxied):
    monkeypatch.setenv("HTTPS_PROXY", "proxy.test:3128")
    monkeypatch.setenv("NO_PROXY", listed)
    assert not any(find_proxy(f"https://{host}") for host in direct.split())
    assert all(find_proxy(f"https://{host}") for host in proxied.split())


def test_each_scheme_has_its_variable_and_lower_case_wins(monkeypatch):
    monkeypatch.setenv("HTTP_PROXY", "upper.test:1")
    assert find_proxy("http://a.test").url == "http://upper.test:1"
    monkeypatch.setenv("http_proxy", " https://me:sesame@[2001:db8::1]:2/ ")
    assert find_proxy("http://a.test").url == "https://[2001:db8::1]:2"
    assert find_proxy("https://a.test") is None


@pytest.mark.parametrize(
    "value",
    ["socks5://me:sesame@p:1", "me:12/sesame@p:1", "me:1#sesame@p", "me:sesame", "me:[sesame@p"],
)
def test_a_malformed_proxy_is_not_repeated(monkeypatch, value):
    monkeypatch.setenv("HTTPS_PROXY", value)
    with pytest.raises(Invalid, match=r"proxy_malformed.*NO_PROXY") as raised:
        Client("https://a.test")
    assert "sesame" not in str(raised.value)
    assert raised.value.__context__ is None


@pytest.fixture
def hospital(tmp_path, monkeypatch):
    """Opens a node behind squid. Gives it, its URL, and the port of squid."""
    if SQUID is None or b"--with-openssl" not in subprocess.check_output([SQUID, "-v"]):
        pytest.skip("squid-openssl is not installed")
    making = (
        "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=Hospital -keyout hospital.key "
        "-out hospital.crt -addext subjectAltName=IP:127.0.0.1 "
        "-addext keyUsage=critical,keyCertSign,digitalSignature"
    )
    subprocess.run(making.split(), cwd=tmp_path, check=True, capture_output=True)
    resolve = socket.getaddrinfo

    def only_loopback(host, *more, **named):
        assert host in ("127.0.0.1", b"127.0.0.1")
        return resolve(host, *more, **named)

    monkeypatch.setattr(socket, "getaddrinfo", only_loopback)
    monkeypatch.setattr(subscription, "POLL_S", 0.05)

    @asynccontextmanager
    async def start(settings, scheme="http"):
        port, node = choose_ports(2)
        url = f"https://node.test:{node}"
        config = secured(tmp_path, replace(public(), port=node, urls=(url,)), ("node.test",))
        monkeypatch.setenv("HTTPS_PROXY", f"{scheme}://{LOGIN}@127.0.0.1:{port}")
        monkeypatch.setenv("AIOS_CA_FILE", str(tmp_path / "hospital.crt"))
        settings = f"{settings.format(port=port)}\nacl rpc port {node}\nhttp_access deny !rpc"
        hosts = dict.fromkeys(("node.test", "other.test"), "127.0.0.1")
        async with serving(config) as served, open_squid(settings, hosts, [*tmp_path.iterdir()]):
            yield served, url, port

    return start


async def work(served, url, ca_file, meanwhile=trio.lowlevel.checkpoint):
    large = bytes(range(256)) * 4096
    async with Client(url, signer=ALICE, ca_file=ca_file, tries=1) as client:
        assert await client.get_blob(await client.put_blob(large)) == large
        async with client.subscribe_blocks() as blocks, client.subscribe_events() as events:
            await client.send(ALICE, GIFT)
            await meanwhile()
            for _ in range(2):
                await served.backend.finalize()
            assert [(await anext(blocks)).transactions for _ in range(2)] == [1, 0]
            assert (await anext(events)).height == 1


async def test_a_tunnel_with_a_password_and_its_refusals(hospital, tmp_path, monkeypatch):
    trusted = tmp_path / "rpc.crt"
    async with hospital("http_port 127.0.0.1:{port}") as (served, url, port):
        await work(served, url, trusted)
        monkeypatch.setenv("AIOS_CA_FILE", str(trusted))
        async with open_socket(url, None) as connection:
            assert (await connection.call("node.status", {}))["height"] == 2
        monkeypatch.setenv("HTTP_PROXY", f"{LOGIN}@127.0.0.1:{port}")
        async with Client(url.replace("https", "http")) as client:
            assert (await client.status()).height == 2
        async with HubClient(url) as hub:
            with pytest.raises(Unavailable, match="hub_faulty"):
                await hub.describe("a node is no hub")
        await expect(Unavailable, "proxy_refused.*403.*443.*NO_PROXY", f"https://node.test:{port}")
        for login, why in (("", "wants a name"), ("clinic:sesame@", "refuses the name")):
            monkeypatch.setenv("HTTPS_PROXY", f"http://{login}127.0.0.1:{port}")
            await expect(Unavailable, f"^(?!.*sesame).*proxy_refused.*{why}.*407", url)
            async with HubClient(url) as hub:
                with pytest.raises(Unavailable, match=f"^(?!.*sesame).*{why}"):
                    await hub.describe("any")
    await expect(Unavailable, "^(?!.*sesame).*proxy_unreachable.*NO_PROXY", url)


@pytest.mark.parametrize("scheme", ["http", "https"])
async def test_hugging_face_and_bitcoin_core_are_asked_through_the_proxy(
    hospital, tmp_path, monkeypatch, scheme
):
    monkeypatch.setattr(_http, "_GLOBAL_CLIENT_FACTORY", _http.default_client_factory)
    async with hospital(INSPECTING if scheme == "http" else WITH_TLS, scheme) as (_, url, _):
        with (tmp_path / "hospital.crt").open("a") as trusted:
            trusted.write((tmp_path / "rpc.crt").read_text())
        pretrained._trust_own_authorities.cache_clear()
        pretrained._check_proxy()
        monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "hospital.crt"))
        try:
            with Core.open(url).http as bitcoin:
                for http in (_http.get_session(), bitcoin):
                    assert (await trio.to_thread.run_sync(http.get, f"{url}/health")).is_success
        finally:
            _http.close_session()


async def test_a_proxy_with_tls_of_its_own(hospital, tmp_path, monkeypatch):
    async with hospital(WITH_TLS, "https") as (served, url, _):
        await work(served, url, tmp_path / "rpc.crt")
        monkeypatch.delenv("AIOS_CA_FILE")
        await expect(Unavailable, "proxy_unreachable.*not trusted", url, tmp_path / "rpc.crt")


async def test_a_proxy_that_inspects_tls_and_blocks_websockets(hospital, tmp_path, monkeypatch):
    trusted = tmp_path / "rpc.crt"
    async with hospital(INSPECTING) as (served, url, port):
        with pytest.raises(Unavailable, match="refused the WebSocket"):
            async with open_socket(url, None):
                pass
        await expect(Unavailable, "proxy_refused.*403", f"https://node.test:{port}")
        await expect(Unavailable, "another name", url.replace("node", "other"))
        monkeypatch.delenv("AIOS_CA_FILE")
        await expect(Unavailable, "certificate_untrusted.*inspect TLS", url, trusted)
        monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "hospital.crt"))
        await work(served, url, trusted)


async def test_an_inspecting_proxy_must_trust_the_node(hospital):
    async with hospital(INSPECTING.replace("rpc.crt", "hospital.crt")) as (_, url, _):
        await expect(Unavailable, "node_unreachable.*proxy.*503.*trust", url)


async def test_an_inspecting_proxy_can_allow_websockets(hospital):
    settings = f"{INSPECTING}http_upgrade_request_protocols OTHER allow all"
    async with hospital(settings) as (_, url, _), open_socket(url, None) as connection:
        assert (await connection.call("node.status", {}))["height"] == 0


@pytest.mark.slow
async def test_subscriptions_outlast_a_proxy_that_cuts_idle_tunnels(
    hospital, tmp_path, monkeypatch
):
    async def until_cut():
        async with open_socket(url, None) as idle:
            with pytest.raises(Unavailable, match="subscription_lost"):
                await idle.next_notice()

    async with hospital("http_port 127.0.0.1:{port}\nread_timeout 4 seconds") as (served, url, _):
        monkeypatch.setenv("AIOS_CA_FILE", str(tmp_path / "rpc.crt"))
        await work(served, url, None, until_cut)


async def test_a_strict_client_trusts_squids_copy_of_a_new_certificate(hospital, tmp_path):
    strict = ssl.create_default_context(cafile=tmp_path / "hospital.crt")
    strict.verify_flags |= ssl.VERIFY_X509_STRICT
    async with hospital(INSPECTING) as (_, url, _), httpx.AsyncClient(verify=strict) as http:
        assert (await http.get(f"{url}/health")).is_success


async def test_an_old_certificate_passes_with_the_defaults_of_python_3_13(hospital, monkeypatch):
    create, add = ssl.create_default_context, x509.CertificateBuilder.add_extension

    def create_strict(*given, **named):
        context = create(*given, **named)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        return context

    def add_no_identifier(draft, extension, critical):
        is_new = isinstance(extension, x509.SubjectKeyIdentifier | x509.AuthorityKeyIdentifier)
        return draft if is_new else add(draft, extension, critical)

    monkeypatch.setattr(ssl, "create_default_context", create_strict)
    monkeypatch.setattr(x509.CertificateBuilder, "add_extension", add_no_identifier)
    async with hospital(INSPECTING) as (served, url, _):
        await work(served, url, None)


def test_a_named_certificate_needs_no_issuer():
    assert read_authorities().verify_flags & ssl.VERIFY_X509_PARTIAL_CHAIN


@pytest.mark.parametrize(
    ("challenges", "words"),
    [
        ("Negotiate\r\nproxy-authenticate: NTLM", "by NTLM or Negotiate .*only Basic"),
        ('Digest realm="a, basic b", qop=auth', "by Digest "),
        ("sesame", "an unknown scheme"),
        ('NTLM, basic realm="a"', "refuses the name or password"),
    ],
)
async def test_a_scheme_of_login_that_we_lack_is_named(nursery, monkeypatch, challenges, words):
    async def refuse(stream):
        await stream.receive_some()
        await stream.send_all(f"HTTP/1.1 407 \r\nProxy-Authenticate: {challenges}\r\n\r\n".encode())

    (listener,) = await nursery.start(partial(trio.serve_tcp, refuse, 0, host="127.0.0.1"))
    monkeypatch.setenv("HTTPS_PROXY", f"me:sesame@127.0.0.1:{listener.socket.getsockname()[1]}")
    await expect(Unavailable, f"^(?!.*sesame).*proxy_refused.*{words}", "https://node.test")
