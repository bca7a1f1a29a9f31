"""Answers have the shape of the schema version that the client names, and by default the first."""

import json
from dataclasses import dataclass
from typing import Annotated

import pytest
from trio_websocket import ConnectionClosed, open_websocket_url

from p2p_aios.codec.versions import SCHEMA_VERSION, Since
from p2p_aios.errors import Unavailable
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.learning.queries import TaskView
from p2p_aios.rpc.chain.finalized import Finalized
from p2p_aios.rpc.jsonrpc.registry import read_parameters, with_height
from p2p_aios.sdk import Client
from p2p_aios.sdk.answers import read_answer
from p2p_aios.types.event import Event
from p2p_aios.types.receipt import BlockOutcome
from p2p_aios.units import Amount
from tests.rpc.serving import Served, serving
from tests.rpc.world import TASK, open_tasks


async def call(served: Served, query: str, method: str, **params: object) -> dict:
    request = {"jsonrpc": "2.0", "id": 1, "method": method, "params": params}
    return (await served.http.post(f"/{query}", json=request)).json()


@pytest.mark.parametrize(
    ("query", "has_additions"),
    [
        ("", False),
        ("?schema=1", False),
        ("?schema=2", True),
        ("?schema=999", True),
        ("?schema=latest", True),
    ],
)
async def test_only_a_client_that_names_a_version_gets_additions(
    query: str, has_additions: bool
) -> None:
    async with serving() as served:
        (task,) = await open_tasks(served.backend, TASK)
        view = (await call(served, query, "learn.get", id=task.hex()))["result"]
        assert ("version" in view) == has_additions
        described = (await call(served, query, "rpc.discover"))["result"]
        assert set(described["components"]["schemas"]["TaskView"]["properties"]) == set(view)
        assert described["info"]["x-schema-version"] <= SCHEMA_VERSION
        async with open_websocket_url(f"ws://127.0.0.1:{served.port}/ws{query}") as socket:
            await socket.send_message(
                json.dumps({"jsonrpc": "2.0", "id": 1, "method": "node.status"})
            )
            status = json.loads(await socket.get_message())["result"]
        assert ("chapters" in status) == has_additions


@pytest.mark.parametrize("named", ["01", "-1", "two", "", "1.5", "9" * 5000, "%D9%A2"])
async def test_a_version_that_is_no_number_is_refused(named: str) -> None:
    async with serving() as served:
        error = (await call(served, f"?schema={named}", "node.status"))["error"]
        assert error["data"]["code"] == "request_malformed"
        async with open_websocket_url(f"ws://127.0.0.1:{served.port}/ws?schema={named}") as socket:
            with pytest.raises(ConnectionClosed) as closed:
                await socket.get_message()
        assert closed.value.reason.reason == "request_malformed"


async def test_the_sdk_names_its_version_and_ignores_what_it_does_not_know() -> None:
    async with serving() as served, Client(served.url) as client:
        assert (await client.status()).chapters == RULEBOOK.newest
        (task,) = await open_tasks(served.backend, TASK)
        view = await client.task(task)
        told = (await call(served, "?schema=latest", "learn.get", id=task.hex()))["result"]
    told["specification"]["model"]["colour"] = "blue"
    assert read_answer(TaskView, told | {"mood": 3}, RULEBOOK.vocabulary) == view
    del told["remaining"]
    with pytest.raises(Unavailable, match="needs remaining"):
        read_answer(TaskView, told, RULEBOOK.vocabulary)


@dataclass(frozen=True, slots=True)
class Rang(Event, tag=1300, since=2):
    pass


async def test_followers_of_one_block_each_get_their_own_shape() -> None:
    async with serving() as served:
        await served.backend.finalize()
        final = await served.backend.block_at(1)
    notices = Finalized(final.block, BlockOutcome((), (Rang(),))).events
    told = [json.loads(notices.texts(frozenset(), None, version)[0]) for version in (2, 1, 2)]
    assert [notice["event"]["type"] for notice in told] == ["Rang", "Sealed", "Rang"]


@dataclass(frozen=True, slots=True)
class Search:
    first: int
    price: Annotated[Amount, Since(2)] = 5


def test_an_added_parameter_moves_no_other() -> None:
    parameters = with_height(Search)
    by_position = read_parameters(parameters, [1, 7])
    assert (by_position.first, by_position.height, by_position.price) == (1, 7, 5)
    assert read_parameters(parameters, {"first": 1, "price": "9"}).price == 9
