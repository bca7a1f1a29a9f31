"""Answers have all fields, whichever schema version a URL names."""

import json
from dataclasses import dataclass
from typing import Annotated

import pytest
from trio_websocket import open_websocket_url

from p2p_aios.codec import schema
from p2p_aios.codec.versions import SCHEMA_VERSION, Since
from p2p_aios.errors import Unavailable
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.learning.queries import GetTask, TaskView, get_task
from p2p_aios.rpc.jsonrpc.registry import read_parameters, with_height
from p2p_aios.sdk import Client
from p2p_aios.sdk.answers import read_answer
from p2p_aios.units import Amount
from tests.rpc.serving import Served, serving
from tests.rpc.world import TASK, open_tasks


async def call(served: Served, query: str, method: str, **params: object) -> dict:
    request = {"jsonrpc": "2.0", "id": 1, "method": method, "params": params}
    return (await served.http.post(f"/{query}", json=request)).json()


@pytest.mark.parametrize("query", ["", "?schema=0", "?schema=3", "?schema=latest", "?schema=two"])
async def test_every_call_gets_the_full_answer(query: str) -> None:
    async with serving() as served:
        (task,) = await open_tasks(served.backend, TASK)
        view = (await call(served, query, "learn.get", id=task.hex()))["result"]
        assert view == schema.to_json(await served.backend.read(get_task, GetTask(task)))
        described = (await call(served, query, "rpc.discover"))["result"]
        assert set(described["components"]["schemas"]["TaskView"]["properties"]) == set(view)
        assert described["info"]["x-schema-version"] == SCHEMA_VERSION
        async with open_websocket_url(f"ws://127.0.0.1:{served.port}/ws{query}") as socket:
            await socket.send_message(
                json.dumps({"jsonrpc": "2.0", "id": 1, "method": "node.status"})
            )
            status = json.loads(await socket.get_message())["result"]
        assert "chapters" in status


async def test_the_sdk_ignores_what_it_does_not_know() -> None:
    async with serving() as served, Client(served.url) as client:
        assert (await client.status()).chapters == RULEBOOK.newest
        (task,) = await open_tasks(served.backend, TASK)
        view = await client.task(task)
        told = (await call(served, "", "learn.get", id=task.hex()))["result"]
    told["specification"]["model"]["colour"] = "blue"
    assert read_answer(TaskView, told | {"mood": 3}, RULEBOOK.vocabulary) == view
    del told["remaining"]
    with pytest.raises(Unavailable, match="needs remaining"):
        read_answer(TaskView, told, RULEBOOK.vocabulary)


@dataclass(frozen=True, slots=True)
class Search:
    first: int
    price: Annotated[Amount, Since(2)] = 5


def test_an_added_parameter_moves_no_other() -> None:
    parameters = with_height(Search)
    by_position = read_parameters(parameters, [1, 7])
    assert (by_position.first, by_position.height, by_position.price) == (1, 7, 5)
    assert read_parameters(parameters, {"first": 1, "price": "9"}).price == 9
