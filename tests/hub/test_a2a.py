"""A2A with its official client, which runs on asyncio."""

import asyncio
import json

import httpx
import jwt
import pytest
from a2a.client import A2ACardResolver, ClientConfig, ClientFactory
from a2a.types import GetTaskRequest, SendMessageRequest
from a2a.utils.errors import InvalidParamsError, TaskNotFoundError
from a2a.utils.signing import InvalidSignaturesError, create_signature_verifier
from google.protobuf.json_format import MessageToDict, ParseDict

from compute.hub.access import ApiKey
from tests.hub.serving import ROW, agents_of, checked_output, hub_in_thread

MESSAGE = {"messageId": "m", "role": "ROLE_USER", "parts": [{"text": "aaa"}]}


def with_agent(url, act):
    async def run():
        async with httpx.AsyncClient(trust_env=False) as http:
            card = await A2ACardResolver(http, url).get_agent_card()
            return await act(card, ClientFactory(ClientConfig(httpx_client=http)).create(card))

    return asyncio.run(run())


def send(url, **fields):
    async def act(_, client):
        request = ParseDict({"message": MESSAGE | fields}, SendMessageRequest())
        (event,) = [event async for event in client.send_message(request)]
        return MessageToDict(event.message)

    return with_agent(url, act)


@pytest.mark.parametrize("keys", [{}, {"shop": ApiKey("k" * 16)}])
@pytest.mark.parametrize("algorithm", ["ES256K", "EdDSA"])
def test_the_card_is_signed(models, keys, algorithm):
    async def take(card, _):
        return card

    def find_key(kid, jku):
        return jwt.PyJWKSet.from_dict(httpx.get(jku, trust_env=False).json())[kid]

    verify = create_signature_verifier(find_key, [algorithm])
    with hub_in_thread(agents_of(models, "plans"), keys=keys) as url:
        verify(card := with_agent(f"{url}/a2a", take))
        assert (card.name, len(card.security_requirements)) == ("plans", len(keys))
        card.supported_interfaces[0].url += "x"
        with pytest.raises(InvalidSignaturesError):
            verify(card)


@pytest.mark.parametrize(
    ("name", "fields"),
    [
        ("plans", {"parts": [{"data": ROW}]}),
        ("plans", {"parts": [{"text": json.dumps(ROW)}]}),
        ("intents", {}),
        ("intents", {"metadata": {"skill": "embed"}}),
        ("assistant", {"parts": [{"text": "a"}, {"data": {"max_tokens": 3, "temperature": 1}}]}),
        ("shop", {"parts": [{"text": "tea 1"}, {"data": {"top": 2}}]}),
    ],
)
def test_a_message_is_answered_with_a_receipt(url, models, name, fields):
    message = send(f"{url}/a2a/{name}", contextId="c", **fields)
    output = checked_output(message["metadata"]["aios/receipt"], models[name])
    assert (message["parts"][1]["data"], message["contextId"]) == (output, "c")
    assert ("embedding" in output) == ("metadata" in fields)


def test_the_client_gets_its_own_errors(url):
    with pytest.raises(InvalidParamsError, match="JSON object"):
        send(url)
    with pytest.raises(TaskNotFoundError):
        with_agent(url, lambda _, client: client.get_task(GetTaskRequest(id="t")))


def request(method="SendMessage", **params):
    return json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": params})


@pytest.mark.parametrize(
    ("content", "number"),
    [
        ("{", -32700),
        ("[]", -32600),
        (" " * (2 << 20), -32600),
        (request("Dance"), -32601),
        (request(message={}), -32602),
        (request(message=MESSAGE | {"parts": [3]}), -32602),
        (request(message=MESSAGE | {"metadata": {"skill": []}}), -32602),
        (request(message=MESSAGE | {"taskId": "t"}), -32001),
        (request("CreateTaskPushNotificationConfig"), -32003),
        (request("SendStreamingMessage", message=MESSAGE), -32004),
        (request(message=MESSAGE | {"parts": [{"url": "file:///x"}]}), -32005),
        (request(message=MESSAGE, configuration={"acceptedOutputModes": ["image/png"]}), -32005),
        (request("message/send"), -32009),
        (request("agent/getAuthenticatedExtendedCard"), -32009),
    ],
)
def test_refusals(url, content, number):
    response = httpx.post(f"{url}/a2a/intents", content=content, trust_env=False)
    assert response.json()["error"]["code"] == number


@pytest.mark.parametrize(("mode", "parts"), [("*/*", 2), ("text/*", 1), ("Text/Plain; q=1", 1)])
def test_ranges_of_output_modes(url, mode, parts):
    content = request(message=MESSAGE, configuration={"acceptedOutputModes": [mode]})
    response = httpx.post(f"{url}/a2a/intents/", content=content, trust_env=False)
    assert len(response.json()["result"]["message"]["parts"]) == parts


def test_an_address_that_lost_its_name_does_not_reach_another_agent(url):
    response = httpx.get(f"{url}/a2a/.well-known/agent-card.json", trust_env=False)
    assert (response.status_code, "slash" in response.text) == (404, True)
