"""A query that no shared file knows is served, described and proven like all others."""

import json
import time
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.ledger.activation.chapter import ACTIVATION
from p2p_aios.ledger.chapter import Chapter
from p2p_aios.ledger.chapters import CHAPTERS
from p2p_aios.ledger.money.records import ACCOUNTS, SUPPLY
from p2p_aios.ledger.query import query
from p2p_aios.ledger.rulebook import Rulebook
from p2p_aios.ledger.state import State
from p2p_aios.node.chain.local_chain import Chain
from p2p_aios.params import Params
from p2p_aios.rpc.jsonrpc.dispatch import CallDispatcher
from p2p_aios.rpc.jsonrpc.registry import Service
from p2p_aios.rpc.methods import make_methods
from p2p_aios.sdk import Client
from p2p_aios.types.money import Transfer
from p2p_aios.types.views import Natural
from p2p_aios.units import Address, Amount, Height
from tests.node.chain_backend import ChainBackend
from tests.node.founders import ALICE, BOB, FUNDS, Founders, key
from tests.rpc.serving import serving

FOUNDERS = Founders(timestamp_ms=int(time.time() * 1000))


@dataclass(frozen=True, slots=True)
class GetShare:
    address: Address
    parts: Natural = 100


@dataclass(frozen=True, slots=True)
class ShareView:
    balance: Amount
    share: Natural


def no_share(asked: GetShare) -> Invalid:
    return Invalid("unknown_share", f"no account {asked.address.hex()}")


@query("toy.share", GetShare, ShareView, absent=no_share)
def get_share(state: State, _: Params, asked: GetShare) -> ShareView | None:
    """How many parts of the supply an account has."""
    account = state.get(ACCOUNTS, asked.address)
    if account is None:
        return None
    supply = state.require(SUPPLY)
    return ShareView(account.balance, asked.parts * account.balance // supply.target)


@pytest.fixture
async def chain(tmp_path: Path) -> AsyncIterator[Chain]:
    async with FOUNDERS.open_chain(tmp_path / "chain") as opened:
        for _ in range(3):
            pay = FOUNDERS.transaction(opened, ALICE, Transfer(BOB.address, Amount(1)))
            await FOUNDERS.extend(opened, pay)
        yield opened


async def test_the_rpc_serves_and_describes_it(chain: Chain) -> None:
    book = Rulebook(ACTIVATION, (*CHAPTERS, Chapter("toy", 1, queries=(get_share,))))
    backend = ChainBackend(chain)
    dispatcher = CallDispatcher(Service(backend, backend.feed, book), make_methods(book), True)

    async def call(method: str, **params: Any) -> Any:
        request = {"jsonrpc": "2.0", "id": 1, "method": method, "params": params}
        answer = json.loads(await dispatcher.answer(json.dumps(request).encode()) or b"")
        return answer.get("result") or answer["error"]["data"]["code"]

    bob = format_address(BOB.address)
    assert (await call("toy.share", address=bob))["balance"] == str(FUNDS + 3)
    assert (await call("toy.share", address=bob, height=1))["balance"] == str(FUNDS + 1)
    assert await call("toy.share", address=format_address(key("no").address)) == "unknown_share"
    methods = {method["name"]: method for method in (await call("rpc.discover"))["methods"]}
    described = methods["toy.share"]
    assert described["summary"] == "How many parts of the supply an account has."
    assert [each["name"] for each in described["params"]] == ["address", "parts", "height"]


async def test_a_client_proves_it_through_a_node_that_does_not_know_it(chain: Chain) -> None:
    async with (
        serving(backend=ChainBackend(chain)) as served,  # type: ignore[arg-type]
        Client(served.url, checked=FOUNDERS.genesis) as client,
    ):
        assert (await client.read(get_share, GetShare(BOB.address))).balance == FUNDS + 3
        past, header = await client.prove(get_share, GetShare(BOB.address, 10**6), Height(1))
        assert (past.balance, header.height) == (FUNDS + 1, 1)
        assert past.share > 0
        with pytest.raises(Invalid, match="it is proven") as caught:
            await client.read(get_share, GetShare(key("no").address))
        assert caught.value.code == "unknown_share"
