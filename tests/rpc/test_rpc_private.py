"""The RPC of a private network: strangers get one refusal, and members everything."""

import logging
import re
from collections.abc import Iterator
from contextlib import aclosing, contextmanager
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import httpx
import pytest
import trio
from starlette.applications import Starlette

from compute.contributor.api import run_examiner
from compute.contributor.enrolment import settle_source
from compute.contributor.orders import ProvenOrders
from p2p_aios.codec import schema
from p2p_aios.codec.cid import format_cid
from p2p_aios.crypto.keystore import generate_key
from p2p_aios.errors import AiosError
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.registry.records import CHAIN
from p2p_aios.node.work import cards
from p2p_aios.provenance.order import CheckingOrder
from p2p_aios.rpc import app
from p2p_aios.rpc.guests import sign_in
from p2p_aios.rpc.hosting import host_rpc
from p2p_aios.rpc.http.listening import open_listeners, url_of
from p2p_aios.rpc.methods import make_methods
from p2p_aios.rpc.topics import TOPICS
from p2p_aios.sdk import Client
from p2p_aios.sdk.credentials import ClientAccess
from p2p_aios.sdk.joining import redeem
from p2p_aios.sdk.socket import open_socket
from p2p_aios.sdk.transport import Transport
from p2p_aios.system.refusal_log import LINES_MAX, PERIOD_S, RefusalLog
from p2p_aios.types.activation import AdoptChapter
from p2p_aios.types.membership import MembershipParameters, RevokeInvitation
from p2p_aios.types.sign_in import UNTOLD_CHAIN, SignInRequest, SignInStatement
from p2p_aios.units import ZERO_HASH, Amount, Epoch
from tests.ledger.membership.closed import closed_editions
from tests.rpc.private_world import invite, remove, serving_members, token_of
from tests.rpc.serving import DEFAULT, forever
from tests.rpc.world import ALICE, BOB, GENESIS, OWNER, VALIDATOR, WORKER, make_blocks

TOKEN = "the token of the operator"


@contextmanager
def refused(code: str) -> Iterator[None]:
    with pytest.raises(AiosError) as caught:
        yield
    assert caught.value.code == code


def bearer(token: str | None) -> dict[str, str]:
    return {"authorization": f"Bearer {token}"} if token else {}


@pytest.mark.parametrize(("token", "shown"), [(None, None), (TOKEN, "aios-guest.00")])
async def test_every_route_and_method_gives_a_stranger_the_same_refusal(
    token: str | None, shown: str | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    paths, config = {"/unknown", "/health/", "/join/x"}, replace(DEFAULT, token=token)

    def register(routes: list[Any]) -> Starlette:
        paths.update(route.path for route in routes)
        return Starlette(routes=routes)

    monkeypatch.setattr(app, "Starlette", register)
    async with serving_members() as served, trio.open_nursery() as nursery:
        solo, http, listeners = served.backend, served.http, await open_listeners(config)
        await nursery.start(host_rpc, solo.chain.snapshot, solo._node, config, listeners)
        http.base_url = url = url_of(config, listeners)
        stored = await http.put(
            "/blob", content=b"rows", headers=bearer(await token_of(url, ALICE))
        )
        http.headers.update(bearer(shown))
        refusal = (await http.get("/")).json()
        assert refusal["error"]["data"] == {"code": "members_only", "kind": "invalid", "traits": []}
        assert "aios explorer" in refusal["error"]["message"]
        assert {"/metrics", "/ws", "/explorer/{path:path}"} < paths
        for path in paths:
            for verb in ("GET", "HEAD", "POST", "PUT", "OPTIONS", "DELETE"):
                answer = await http.request(verb, re.sub("{.*?}", stored.json()["cid"], path))
                is_open = path == "/health" and verb in ("GET", "HEAD")
                assert answer.status_code == (200 if is_open else 401), (verb, path)
                if verb != "HEAD":
                    told = answer.json()
                    if (verb, path) == ("GET", "/sign-in"):
                        del told["error"]["data"]["challenge"]
                    assert told == ({"ok": True} if is_open else refusal)
        for method in make_methods(RULEBOOK):
            assert await served.call(method, {}) == refusal
        for topic in TOPICS:
            with refused("members_only"):
                async with open_socket(url, shown) as socket:
                    await socket.call("subscribe", {"topic": topic})
        nursery.cancel_scope.cancel()


async def test_only_its_own_key_learns_whether_an_account_is_a_member() -> None:
    async with serving_members() as served:
        challenge = (await served.http.get("/sign-in")).json()["error"]["data"]["challenge"]
        for key in (ALICE, WORKER):
            said = SignInStatement(key.public_key, served.url, bytes.fromhex(challenge))
            asked = SignInRequest(said, BOB.sign_digest(said.digest(UNTOLD_CHAIN)))
            answer = await served.http.post("/sign-in", json=schema.to_json(asked))
            assert answer.text == (await served.http.get("/")).text
        with refused("sign_in_not_member"):
            await token_of(served.url, WORKER)


async def test_members_owners_and_the_operator_read_what_no_proxy_may_keep() -> None:
    async with serving_members(replace(DEFAULT, token=TOKEN)) as served:
        for token in (TOKEN, await token_of(served.url, ALICE), await token_of(served.url, OWNER)):
            served.http.headers.update(bearer(token))
            cid = (await served.http.put("/blob", content=b"rows")).json()["cid"]
            for path in (f"/blob/{cid}", f"/ipfs/{cid}?format=raw", "/"):
                answer = (await served.http.get(path)).raise_for_status()
                assert answer.headers["cache-control"] == "private, no-store"


async def test_a_state_that_is_older_than_the_setting_opens_only_to_the_operator() -> None:
    config = replace(DEFAULT, token=TOKEN, is_private=True)
    async with serving_members(config, is_private=False) as served:
        assert (await served.http.get("/")).status_code == 401
        assert (await served.http.get("/", headers=bearer(TOKEN))).status_code == 200
        with refused("sign_in_not_member"):
            await token_of(served.url, ALICE)


async def test_a_removal_ends_tokens_sockets_and_transfers() -> None:
    async with serving_members() as served, Client(served.url, signer=ALICE) as client:
        token, path = (
            await token_of(served.url, ALICE),
            format_cid(await client.blobs.put(bytes(32 << 20))),
        )
        async with (
            open_socket(served.url, token) as socket,
            open_socket(served.url, await token_of(served.url, VALIDATOR)) as other,
            served.http.stream("GET", f"/blob/{path}", headers=bearer(token)) as download,
        ):
            for topic in TOPICS:
                await socket.call("subscribe", {"topic": topic})
            await remove(served.backend, ALICE)
            with refused("subscription_lost"):
                await socket.next_notice()
            with pytest.raises(httpx.TransportError):
                await download.aread()
            await other.call("node.status", {})
        assert (await served.http.get("/", headers=bearer(token))).status_code == 401
        with refused("member_removed"):
            await client.status()


async def test_a_removal_ends_a_waiting_call_and_a_subscription_with_its_reason() -> None:
    async with serving_members() as served, Client(served.url, signer=ALICE) as client:
        solo = served.backend

        async def wait() -> None:
            with refused("member_removed"):
                await client.wait(ZERO_HASH)

        async with client.subscribe_blocks() as blocks, trio.open_nursery() as nursery:
            before = solo.feed.next_published().statistics().tasks_waiting
            nursery.start_soon(wait)
            while solo.feed.next_published().statistics().tasks_waiting == before:
                await trio.sleep(0.01)
            await remove(solo, ALICE)
            with refused("member_removed"):
                await anext(blocks)


async def test_a_network_that_becomes_private_keeps_only_those_with_a_key() -> None:
    editions = closed_editions(MembershipParameters(is_private=True))
    (edition,) = (each for each in editions if each.chapter == "membership")
    async with (
        serving_members(is_private=False) as served,
        open_socket(served.url, None) as stranger,
        Client(served.url, signer=lambda: ALICE) as member,
        member.subscribe_blocks() as blocks,
    ):
        first = await served.backend.height() + 1
        await served.backend.act((VALIDATOR, AdoptChapter(edition, Epoch(2))))
        await make_blocks(served.backend, 2 * GENESIS.params.epoch_blocks)
        with refused("subscription_lost"):
            await forever(stranger.next_notice)
        for height in range(first, await served.backend.height() + 1):
            assert (await anext(blocks)).header.height == height


async def test_clients_outlive_their_tokens(monkeypatch: pytest.MonkeyPatch) -> None:
    async with (
        serving_members() as served,
        aclosing(Transport(served.url, access=ClientAccess(lambda: ALICE))) as node,
    ):
        await node.is_ready()
        token, now = node.credentials.token, trio.current_time
        async with open_socket(served.url, token) as socket:
            later = SimpleNamespace(current_time=lambda: now() + sign_in.MEMBER_TOKEN_S)
            monkeypatch.setattr(sign_in, "trio", later)
            assert (await served.http.get("/", headers=bearer(token))).status_code == 401
            await served.backend.finalize()
            await node.call("node.status", {})
            await socket.call("blob.put", {"data": "cm93cw=="})
            await remove(served.backend, ALICE)
            with refused("subscription_lost"):
                await socket.next_notice()


async def test_a_contributor_meets_the_chain_and_proves_its_orders(tmp_path: Path) -> None:
    async with serving_members() as served:
        source = await settle_source(tmp_path, [served.url], None, None, None, None, ALICE)
        async with aclosing(ProvenOrders(replace(source, signer=ALICE))) as orders:
            await orders.read_once(CHAIN, b"")
        await remove(served.backend, ALICE)
        with refused("member_removed"):
            await run_examiner(ALICE, source, Amount(0))


async def test_the_checker_of_cards_gets_a_token_at_a_node_that_has_none() -> None:
    async with serving_members() as served:
        zero: Any = ZERO_HASH
        tools: Any = SimpleNamespace(key=VALIDATOR)
        order = CheckingOrder(zero, zero, zero, zero, zero, served.url, None)
        token = (await cards._sign_in(order, tools)).token
        assert (await served.http.get("/", headers=bearer(token))).status_code == 200


async def test_a_ticket_lets_one_guest_in_and_reads_nothing() -> None:
    async with serving_members() as served, trio.open_nursery() as nursery:
        solo, url = served.backend, served.url
        ticket, revoked = await invite(solo, "West Clinic"), await invite(solo, "South Clinic")
        await solo.act((VALIDATOR, RevokeInvitation(revoked.public_key)))
        with refused("sign_in_not_member"):
            await token_of(url, ticket)
        for _ in range(2):
            nursery.start_soon(redeem, url, solo.chain_id, ticket, BOB)
        while not solo.waiting:
            await trio.sleep(0.01)
        await solo.finalize()
        await redeem(url, solo.chain_id, ticket, BOB)
        assert await token_of(url, BOB)
        for code, chain, shown in (
            ("invitation_used", solo.chain_id, ticket),
            ("invitation_revoked", solo.chain_id, revoked),
            ("unknown_invitation", solo.chain_id, generate_key()),
            ("unknown_invitation", ZERO_HASH, ticket),
        ):
            with refused(code):
                await redeem(url, chain, shown, WORKER)


def test_refusals_are_logged_within_bounds(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)
    now_s = 0
    refusals = RefusalLog(logging.getLogger(__name__), lambda: now_s)
    for number in range(1000):
        refusals.note(str(number // 2), "GET /\n" * 1000)
    now_s += PERIOD_S
    refusals.note("0", "GET /")
    assert len(set(caplog.messages)) == LINES_MAX + 1
    assert all(len(line) < 200 and line.isprintable() for line in caplog.messages)
    assert "1001" in caplog.messages[-1]
