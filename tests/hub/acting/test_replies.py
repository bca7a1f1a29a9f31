"""What a model reads of the result of an MCP tool."""

import pytest
from mcp_types import CallToolResult

from compute.hub.acting.replies import tell_result


@pytest.mark.parametrize(
    ("texts", "data", "told"),
    [
        ([], {"a": 1}, '{"a": 1}'),
        ([], {"result": []}, '{"result": []}'),
        (["Done."], {"result": "é"}, 'Done.\n{"result": "é"}'),
        (["Done.", '{ "b":2, "a":1 }'], {"a": 1, "b": 2}, 'Done.\n{ "b":2, "a":1 }'),
        (["7"], {"result": 7}, "7"),
        (["a", "b"], {"result": ["a", "b"]}, "a\nb"),
    ],
)
def test_structured_content_is_told_once(texts, data, told):
    content = [{"type": "text", "text": text} for text in texts]
    assert tell_result(CallToolResult(content=content, structured_content=data)) == told


def test_links_and_resources_are_named():
    files = [
        {"uri": "shop:b", "text": "words"},
        {"uri": "shop:c", "mimeType": "text/csv", "blob": "YSxi"},
        {"uri": "shop:d", "mimeType": "text/csv", "blob": "/w=="},
    ]
    content = [{"type": "resource_link", "uri": "shop:a", "name": "stock", "description": "All."}]
    content += [{"type": "resource", "resource": file} for file in files]
    assert tell_result(CallToolResult.model_validate({"content": content})).splitlines() == [
        '[link {"name": "stock", "uri": "shop:a", "description": "All."}]',
        *("[resource shop:b]", "words", "[resource shop:c]", "a,b"),
        "[resource shop:d left out: it is no text]",
    ]
