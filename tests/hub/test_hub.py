"""The hub as a server: load, callers that leave, engines that fail, keys, TLS and metrics."""

import json
import logging
import threading
from contextlib import closing
from datetime import datetime
from http.client import HTTPConnection
from ipaddress import ip_address
from itertools import count

import httpx
import pytest
import trio
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from compute.answers.engine import Engine
from compute.hub.access import ApiKey, read_api_keys, read_certificate
from compute.hub.server import HubSettings
from compute.sdk.agents import HubClient, name_after
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.types.model_records import check_name
from tests.hub.serving import ROW, agents_of, open_hub

LONG = {"max_tokens": 40, "temperature": 2, "seed": 1}
SHOP, LAB = "s" * 16, "l" * 16


class Brake:
    """Lets engines take a step only when the test says so."""

    def __init__(self, monkeypatch):
        self.steps, self._allowed, step = [], threading.Semaphore(0), Engine.step

        def held(engine, added, dropped=(), callers=None):
            self.steps.append((len(added), len(dropped)))
            assert self._allowed.acquire(timeout=60)
            return step(engine, added, dropped, callers)

        monkeypatch.setattr(Engine, "step", held)

    def allow(self, steps=10**4):
        self._allowed.release(steps)


async def until(is_so):
    while not is_so():
        await trio.sleep(0.005)


def open_http(url, **more):
    limits = httpx.Limits(max_connections=None)
    return httpx.AsyncClient(base_url=url, trust_env=False, timeout=60, limits=limits, **more)


async def test_too_many_questions_are_refused_at_once_and_the_others_batched(models, monkeypatch):
    (agent,), brake, answers = agents_of(models, "intents"), Brake(monkeypatch), []
    places = agent.served.limits.places

    async def ask():
        answers.append(await http.post("/agents/intents", json={"message": "aaa"}))

    async with open_hub([agent]) as url, open_http(url) as http, trio.open_nursery() as nursery:
        for _ in range(places + 20):
            nursery.start_soon(ask)
        await until(lambda: len(answers) == 20)
        assert {(own.status_code, own.headers["retry-after"]) for own in answers} == {(429, "1")}
        assert (await http.get("/health")).json()["status"] == "ok"
        brake.allow()
    assert [own.status_code for own in answers[20:]] == [200] * places
    assert max(added for added, _ in brake.steps) == agent.served.limits.batch
    assert agent.served.batcher.taken == 0


@pytest.mark.parametrize(
    ("path", "body"),
    [
        ("/agents/assistant", {"message": "a", "arguments": LONG, "stream": True}),
        ("/v1/responses", {"model": "assistant", "input": "a", "temperature": 2, "seed": 1}),
        (
            "/mcp",
            {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {
                "name": "assistant",
                "arguments": LONG | {"messages": [{"role": "user", "content": "a"}]},
            }},
        ),
    ],
)  # fmt: skip
async def test_a_caller_that_leaves_stops_the_work(models, monkeypatch, path, body):
    (agent,), brake = agents_of(models, "assistant"), Brake(monkeypatch)
    accept = {"accept": "application/json, text/event-stream"}
    async with open_hub([agent]) as url, open_http(url, headers=accept) as http:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(lambda: http.post(path, json=body))
            brake.allow(2)
            await until(lambda: len(brake.steps) == 3)
            nursery.cancel_scope.cancel()
        await until(lambda: not agent.served.batcher.taken)
        brake.allow()
        await until(lambda: len(brake.steps) == 4)
        assert 'outcome="cancelled"' in (await http.get("/metrics")).text
    assert brake.steps == [(1, 0), (0, 0), (0, 0), (0, 1)]


async def test_a_chat_goes_on_after_its_engine_has_failed(models, monkeypatch, caplog):
    step, calls, failing, pieces = Engine.step, count(), set(), []

    def failing_step(engine, added, dropped=(), callers=None):
        if next(calls) in failing:
            raise RuntimeError(repr(added))
        return step(engine, added, dropped, callers)

    monkeypatch.setattr(Engine, "step", failing_step)
    caplog.set_level(logging.DEBUG, "compute")
    async with open_hub(agents_of(models, "assistant")) as url, HubClient(url) as hub:
        whole = await hub.ask("assistant", "secret", LONG)
        failing.add(next(calls) + 20)
        again = await hub.ask("assistant", "secret", LONG, on_text=pieces.append)
        assert (again.receipt, "".join(pieces)) == (whole.receipt, whole.output["text"])
        failing.update(range(now := next(calls), now + 3))
        with pytest.raises(Unavailable, match="agent_failed"):
            await hub.ask("assistant", "secret")
        assert await hub.ask("assistant", "secret", LONG) == whole
    assert caplog.text.count("an engine has failed") == 3
    assert "secret" not in caplog.text


@pytest.mark.parametrize(
    ("name", "asked", "answered"),
    [
        ("plans", [None, ROW], ROW | {"age": 18}),
        ("plans", [json.dumps(ROW)], ROW | {"age": 18}),
        ("intents", ["aaa"], {"text": "xyz"}),
    ],
)
async def test_a_caller_notices_the_answer_to_another_question(models, name, asked, answered):
    (agent,) = agents_of(models, name)
    honest = agent.ask
    agent.ask = lambda skill, _, *rest: honest(skill, [answered], *rest)
    async with open_hub([agent]) as url, HubClient(url) as hub:
        with pytest.raises(Unavailable, match="another question"):
            await hub.ask(name, *asked)


async def test_keys_have_their_own_limits(models, monkeypatch):
    keys = {"shop": ApiKey(SHOP, calls_per_minute=1), "lab": ApiKey(LAB, concurrent=1)}
    async with open_hub(agents_of(models, "plans"), keys=keys) as url, open_http(url) as http:

        async def status(key, path="/agents/plans"):
            bearer = {"authorization": f"Bearer {key}"}
            return (await http.post(path, json={"arguments": ROW}, headers=bearer)).status_code

        for path in ("/agents/plans", "/v1/responses", "/v1/embeddings", "/mcp", "/a2a/plans"):
            assert await status("x" * 16, path) == 401
        for path, expected in {
            "/metrics": 401,
            "/v1/models": 401,
            "/health": 200,
            "/": 200,
        }.items():
            assert (await http.get(path)).status_code == expected
        assert [await status(key) for key in (SHOP, SHOP, LAB, LAB)] == [200, 429, 200, 200]
        brake = Brake(monkeypatch)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(status, LAB)
            await until(lambda: brake.steps)
            assert await status(LAB) == 429
            brake.allow()
        metrics = (await http.get("/metrics", headers={"authorization": f"Bearer {LAB}"})).text
    assert 'aios_hub_requests_total{key="lab",protocol="native",status="200"} 3.0' in metrics
    assert 'aios_hub_requests_total{key="shop",protocol="native",status="429"} 1.0' in metrics
    assert 'aios_hub_calls_total{agent="plans",outcome="answered",skill="decide"} 4.0' in metrics


@pytest.mark.parametrize("header", [{"host": "other.example"}, {"origin": "http://other.example"}])
def test_pages_of_other_sites_are_kept_out(url, header):
    for path in ("/v1/models", "/health"):
        assert httpx.get(url + path, headers=header, trust_env=False).status_code == 403


def test_wrong_paths_and_methods_have_the_error_shape(url):
    for path, status in (("/v2", 404), ("/v1/responses", 405), ("/mcp", 405), ("/page/x", 404)):
        response = httpx.get(url + path, trust_env=False)
        assert (response.status_code, response.json()["error"]["code"]) == (
            status,
            "path_unsupported",
        )


async def test_tls(models, tmp_path, monkeypatch):
    certificate, key = tmp_path / "cert.pem", tmp_path / "key.pem"
    write_certificate(certificate, key)
    with pytest.raises(Invalid, match="certificate_unusable"):
        read_certificate(certificate, None)
    async with open_hub(agents_of(models, "plans"), tls=read_certificate(certificate, key)) as url:
        for wrong, why in ((url, "not trusted"), (url.replace("https", "http"), "")):
            async with HubClient(wrong) as hub:
                with pytest.raises(Unavailable, match=f"hub_unreachable.*{why}"):
                    await hub.describe("plans")
        monkeypatch.setenv("SSL_CERT_FILE", str(certificate))
        async with HubClient(url) as hub:
            for _ in range(2):
                assert (await hub.ask("plans", arguments=ROW)).output["decision"] == "senior"
            with pytest.raises(Invalid, match="body_too_large"):
                await hub.ask("plans", "a" * (2 << 20))


def write_certificate(certificate, key):
    secret, name = ec.generate_private_key(ec.SECP256R1()), x509.Name.from_rfc4514_string("CN=hub")
    period = datetime(2020, 1, 1), datetime(2120, 1, 1)
    builder = x509.CertificateBuilder(name, name, secret.public_key(), 1, *period)
    own = x509.SubjectAlternativeName([x509.IPAddress(ip_address("127.0.0.1"))])
    signed = builder.add_extension(own, False).sign(secret, hashes.SHA256())
    certificate.write_bytes(signed.public_bytes(Encoding.PEM))
    key.write_bytes(secret.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))


@pytest.mark.parametrize(
    ("settings", "advice"),
    [
        ({"host": "192.0.2.1", "keys": {"a": None}}, "--tls-cert"),
        ({"host": "192.0.2.1", "tls": True}, "--api-keys"),
        ({"url": "https://hub.example"}, "--api-keys"),
        ({"url": "http://hub.example", "keys": {"a": None}}, "https://"),
        ({"host": "::", "tls": True, "is_public": True}, "--url"),
    ],
)
def test_beyond_loopback_it_needs_guards(settings, advice):
    with pytest.raises(Invalid, match=f"hub_exposed.*{advice}"):
        HubSettings(**settings).check()


@pytest.mark.parametrize(
    ("text", "mode"),
    [
        (f'[a]\nkey = "{SHOP}"', 0o644),
        (f'key = "{SHOP}"', 0o600),
        (f"[a]\nkey = {SHOP}", 0o600),
        (f"{SHOP}\n", 0o600),
        (f'[a]\nkey = "{SHOP}"\n[b]\nkey = "{SHOP}"', 0o600),
        (f'[a]\nkey = "{SHOP}"\nrate = 3', 0o600),
        (f'[a]\nkey = "{SHOP[:9]}"', 0o600),
        ("", 0o600),
    ],
)
def test_unfit_files_of_keys_are_refused_without_their_keys(tmp_path, text, mode):
    (path := tmp_path / "keys.toml").write_text(text)
    path.chmod(mode)
    with pytest.raises(Invalid, match="api_keys_malformed") as refusal:
        read_api_keys(path)
    assert SHOP[:9] not in refusal.value.message


def test_a_key_has_limits_by_default(tmp_path):
    (path := tmp_path / "keys.toml").write_text(f'[a]\nkey = "{SHOP}"\nconcurrent = 2')
    path.chmod(0o600)
    assert read_api_keys(path) == {"a": ApiKey(SHOP, 600, 2)}


@pytest.mark.parametrize("folder", ["My Model (2)", "7", "模型", "a" * 64, "a._b-", "x_1.2"])
def test_each_folder_gives_a_name(folder):
    check_name(name_after(folder))


def test_a_refusal_before_the_body_says_that_the_connection_ends(url):
    with closing(HTTPConnection(url.removeprefix("http://"))) as connection:
        for method, length in (("GET", 0), ("POST", 2)):
            connection.request(method, "/agents/nobody", headers={"content-length": length})
            response = connection.getresponse()
            assert b"unknown_agent" in response.read()
            assert response.will_close == bool(length)


async def test_a_time_with_a_zone_that_the_model_has_not_learned_is_refused(models):
    (agent,), zoned = agents_of(models, "plans"), ROW | {"joined": "2023-01-05T10:00+09:00"}
    async with open_hub([agent]) as url, open_http(url) as http:
        for row, status in (ROW, 200), (zoned, 400):
            answer = await http.post("/agents/plans", json={"message": json.dumps(row)})
            assert answer.status_code == status
    assert "name no zone" in answer.text
    # Validators and `aios verify answer` still take it, since earlier hubs have answered it.
    assert agent.skill().read(zoned) == zoned
