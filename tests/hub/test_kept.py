"""A caller gets its receipts later, and nobody else does."""

import json

import httpx
import pytest
import trio

from compute.answers.receipts import parse_receipt, receipts_in
from compute.hub import kept
from compute.hub.access import ApiKey
from compute.hub.kept import HubCaller, KeptAnswers
from compute.sdk.answer_checks import find_changes, verify_answer_offline
from tests.hub.serving import ROW, agents_of, hub_in_thread

GIVEN, CHOSEN, OTHER = "a-key-of-some-length", "0123456789abcdef" * 2, "fedcba9876543210" * 2
PLACEHOLDER = "sk-" + "x" * 48
ASKED = {"model": "plans", "input": json.dumps(ROW)}


@pytest.fixture(scope="module")
def send(models):
    settings = {"keys": {"shop": ApiKey(GIVEN)}, "is_public": True}
    with (
        hub_in_thread(agents_of(models, "plans", "intents"), **settings) as url,
        httpx.Client(base_url=url, trust_env=False, timeout=120) as client,
    ):

        def send(key, path, body=None):
            headers = {"authorization": f"Bearer {key}", "accept": "application/json"}
            return client.request("POST" if body else "GET", path, json=body, headers=headers)

        yield send


@pytest.mark.parametrize("key", [GIVEN, CHOSEN, PLACEHOLDER])
def test_a_receipt_is_found_by_its_id_and_brings_proofs(send, key):
    answer = send(key, "/v1/responses", ASKED).json()
    receipt = send(key, path := f"/v1/receipts/{answer['id']}").json()
    assert receipt == answer["receipt"] | {"proofs": receipt["proofs"]}
    assert verify_answer_offline(parse_receipt(receipt)).differences == ()
    assert send(OTHER, path).status_code == 404
    assert send("none", path).status_code == (200 if key == PLACEHOLDER else 404)
    unstored = send(key, "/v1/responses", ASKED | {"store": False, "metadata": 1}).json()
    assert unstored["metadata"] == {}
    assert (unstored["store"], send(key, "/v1/responses", ASKED).json()["store"]) == (False, True)
    assert send(key, f"/v1/receipts/{unstored['id']}").json()["error"]["code"] == "receipt_not_kept"


def test_only_a_caller_with_a_secret_finds_a_receipt_by_its_input(send):
    asked = {"model": "intents", "input": ["a", "b"], "receipts": "none"}
    sought = {"model": "intents", "skill": "embed", "message": "b"}
    _, answer = (send(key, "/v1/embeddings", asked).json() for key in (PLACEHOLDER, CHOSEN))
    receipt = send(CHOSEN, "/v1/receipts", sought).json()
    assert receipt["output"]["embedding"] == answer["data"][1]["embedding"]
    both = send(CHOSEN, f"/v1/receipts/{answer['id']}").json()
    assert (both["receipts"][1], find_changes(parse_receipt(both))) == (receipt, ())
    assert {send(key, "/v1/receipts", sought).status_code for key in (OTHER, PLACEHOLDER)} == {404}


def test_receipts_of_mcp_and_a2a_are_kept(send):
    row = ROW | {"age": 33}
    message = {"messageId": "1", "role": "ROLE_USER", "parts": [{"data": row}]}
    for path, method, params in (
        ("/mcp", "tools/call", {"name": "plans", "arguments": row}),
        ("/a2a/plans", "SendMessage", {"message": message}),
    ):
        answer = send(GIVEN, path, {"jsonrpc": "2.0", "id": 1, "method": method, "params": params})
        receipt = send(GIVEN, f"/v1/receipts/{answer.headers['x-request-id']}").json()
        assert receipt["signature"] == receipts_in(answer.json())[0]["signature"]
        assert send(GIVEN, "/v1/receipts", {"model": "plans", "arguments": row}).json() == receipt


async def test_room_and_time_are_bounded_and_a_flood_spares_others(monkeypatch, autojump_clock):
    for name, most in {"KEPT_BYTES": 50_000, "SHARE_BYTES": 30_000, "SHARES": 3}.items():
        monkeypatch.setattr(kept, f"{name}_MAX", most)
    store, (modest, *floods, late) = KeptAnswers(), (HubCaller(n.encode(), n) for n in "abcd")
    store.keep(modest, ["mine"], 1)
    for caller, most in zip(floods, (32_000, 50_000), strict=True):
        for number in range(100):
            store.keep(caller, [str(number), "newest"], [number, "x" * 1000])
            assert store.size <= most
        assert (store.find(caller, "0"), store.find(caller, "newest")[0]) == (None, 99)
    assert store.find(modest, "mine") == 1
    store.keep(late, ["mine"], 2)
    assert (store.find(modest, "mine"), store.find(late, "mine")) == (None, 2)
    autojump_clock.jump(kept.KEPT_S_MAX)
    assert store.find(late, "mine") is None
    with trio.move_on_after(2 * kept.SWEEP_S) as scope:
        await store.run()
    assert scope.cancelled_caught
    assert (store.size, store.find(late, "mine")) == (0, None)
