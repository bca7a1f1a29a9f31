"""Outside vectors: JSONTestSuite against our JSON, the OpenRPC schema against our description."""

import json
from pathlib import Path

import pytest
import trio
from jsonschema import Draft7Validator
from referencing import Registry, Resource

from p2p_aios.errors import Invalid
from p2p_aios.rpc.jsonrpc.dispatch import BATCH_MAX, VALUES_PER_CALL_MAX, parse_json
from p2p_aios.rpc.jsonrpc.openrpc import describe_interface
from p2p_aios.rpc.methods import METHODS
from tests.rpc.serving import serving
from tests.rpc.test_rpc_websocket import ws

JSON_SCHEMA = {
    "$schema": "http://json-schema.org/draft-07/schema#",
    "$id": "https://meta.json-schema.tools/",
    "allOf": [{"$ref": "http://json-schema.org/draft-07/schema#"}],
    "definitions": {
        "JSONSchemaObject": {"properties": {"$ref": {"type": "string", "format": "uri-reference"}}}
    },
}
"""What the OpenRPC schema refers to: draft 7 under another address, and one place within it."""


@pytest.fixture
def texts(shared: Path) -> dict[str, bytes]:
    """Files of JSONTestSuite by name: y_ is JSON, n_ is none, i_ is for each parser to decide."""
    folder = shared / "vectors" / "json" / "test_parsing"
    found = {path.name: path.read_bytes() for path in sorted(folder.iterdir())}
    assert len(found) > 300
    return found


def test_json_is_read_as_strictly_as_its_rfc_asks(texts: dict[str, bytes]) -> None:
    wrong = [
        name for name, text in texts.items() if name[0] != "i" and is_json(text) is (name[0] == "n")
    ]
    assert not wrong


def is_json(text: bytes) -> bool:
    try:
        parse_json(text, VALUES_PER_CALL_MAX * BATCH_MAX)
    except Invalid as fault:
        return fault.code != "json_malformed"
    return True


async def test_whatever_text_comes_the_answer_is_json_rpc(texts: dict[str, bytes]) -> None:
    async with serving() as served, ws(served) as socket:
        for name, text in texts.items():
            answers = [(await served.post(text)).json()]
            await socket.send_message(text)
            with trio.fail_after(10):
                answers.append(json.loads(await socket.get_message()))
            for answer in answers:
                for each in answer if isinstance(answer, list) else [answer]:
                    expected = {-32700} if name[0] == "n" else {-32600, -32700}
                    assert each["error"]["code"] in expected, name


def test_our_description_satisfies_openrpc(shared: Path) -> None:
    specified = json.loads((shared / "vectors" / "openrpc" / "spec-1.3.json").read_text())
    resource = Resource.from_contents(JSON_SCHEMA)
    registry = Registry().with_resources(
        [
            ("https://meta.json-schema.tools/", resource),
            ("https://meta.json-schema.tools", resource),
        ]
    )
    described = json.loads(json.dumps(describe_interface(METHODS.values())))
    validator = Draft7Validator(specified, registry=registry)
    assert not [error.message for error in validator.iter_errors(described)]
    described["methods"][0]["params"][0]["schema"] = 7
    assert not validator.is_valid(described)
