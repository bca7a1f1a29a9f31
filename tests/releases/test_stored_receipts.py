"""The receipts of each release are still true, and a hub still answers as that of the release."""

import json
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from compute.sdk.agents import parse_receipt, verify_answer_offline
from tests.releases.packing import missing
from tests.releases.trained.hub import call, serving
from tests.releases.trained.stored import RELEASES, unpacked
from tests.releases.trained.user import aios

SKILLS = {"decide", "classify", "embed", "chat", "recommend"}
ROUTES = {
    "/agents/": SKILLS,
    "/v1/chat/completions": SKILLS - {"embed"},
    "/v1/responses": SKILLS - {"embed"},
    "/v1/embeddings": {"embed"},
    "/mcp": SKILLS,
    "/a2a/": SKILLS,
}
FREE = re.compile(
    r"/(created|created_at|completed_at|messageId|protected|serverInfo/version"
    r"|description|instructions|error/message"
    r"|signature|claim/output|claim/version|claim/steps|store)$"
)
"""Places where only the type must stay: what differs between two hubs, sentences for people,
what changes in a receipt with its version or a further field of the output, and whether the hub
has kept a response."""
DRAWN_ID = re.compile(r"(chatcmpl-|embd-|resp_|msg_|rerank-|call_|fc_)[0-9a-f]+")
REFUSAL = re.compile(r"([a-z]+(?:_[a-z]+)+): .*")


@pytest.fixture(scope="module", params=RELEASES)
def hub(request, tmp_path_factory):
    with unpacked(request.param, tmp_path_factory.mktemp("receipts"), "hub") as said:
        yield said


@pytest.mark.parametrize("route", ROUTES)
def test_receipts_are_calculated_again_alone_and_in_their_answers(hub, route):
    responses = [old["response"] for old in hub["calls"] if old["path"].startswith(route)]
    skills = set()
    for saved in with_receipts(responses):
        claim = saved.get("receipt", saved)["claim"]
        Path("answer.json").write_text(json.dumps(saved))
        verdict = aios(f"verify answer answer.json --recompute --model models/{claim['name']}")
        assert missing({"verified": True, "recomputed": True, "claim": claim}, verdict) == []
        skills.add(claim["skill"])
    assert skills == ROUTES[route]


def test_whole_answers_agree_with_their_receipts(hub):
    bodies = [old["response"]["body"] for old in hub["calls"]]
    answers = [body for body in bodies if isinstance(body, dict) and any(with_receipts(body))]
    assert any("fairness" in answer for answer in answers)
    for answer in answers:
        receipt = parse_receipt(answer)
        folder = f"models/{receipt.claim.name}"
        assert verify_answer_offline(receipt, folder).differences == ()
        if "fairness" in answer:
            fairer = parse_receipt(answer | {"fairness": answer["fairness"] | {"gaps": []}})
            assert verify_answer_offline(fairer, folder).differences


def test_a_saved_receipt_brings_its_own_proofs(hub):
    assert hub["verdicts"]
    for agent, verdict in hub["verdicts"].items():
        line = f"verify answer receipts/{agent}.json"
        assert missing(verdict | {"notes": None}, aios(line) | {"notes": None}) == []
        assert aios(f"{line} --recompute --model models/{agent}")["recomputed"]


@pytest.mark.slow
def test_a_hub_answers_as_that_of_the_release(hub):
    with serving(hub["agents"]) as client:
        for old in hub["calls"]:
            then, now = old["response"], call(client, old["path"], old["request"])
            assert missing(lasting(then), lasting(now)) == [], (old["path"], old["request"], now)
        proofs = Path("models/open/proofs.cbor").read_bytes()
        assert client.get("/agents/open/proofs").content == proofs


def with_receipts(value) -> Iterator[dict]:
    """All receipts in a JSON value, and all objects that have one as `receipt`."""
    value = opened(value)
    if isinstance(value, dict):
        if value.keys() & {"claim", "receipt"}:
            yield value
        value = list(value.values())
    for part in value if isinstance(value, list) else ():
        yield from with_receipts(part)


def lasting(value, place=""):
    """What callers can rely on in a JSON value."""
    if place.endswith(("/role/enum", "/finish_reason/enum")):
        # Each value must stay. Only a request with tools meets the added ones.
        return dict.fromkeys(value, True)
    if FREE.search(place):
        return type(value).__name__
    match value := opened(value):
        case dict():
            return {name: lasting(part, f"{place}/{name}") for name, part in value.items()}
        case list() if place.endswith("/required"):
            return dict.fromkeys(value)
        case list() if place.endswith(("/keys", "/signatures")):  # More may follow the old ones.
            return dict(enumerate(lasting(part, place) for part in value))
        case list() if place.endswith("/tools"):
            return {tool["name"]: lasting(tool, place) for tool in value}
        case list():
            return [lasting(part, place) for part in value]
        case str() if known := DRAWN_ID.fullmatch(value) or REFUSAL.fullmatch(value):
            return known[1]
    return value


def opened(value):
    """Events and messages have JSON objects as texts."""
    if isinstance(value, str) and value.startswith("{"):
        with suppress(ValueError):
            return json.loads(value)
    return value
