"""Turns what an MCP server replies to a call into the text that a model reads."""

import json
from base64 import b64decode
from contextlib import suppress
from typing import Any, Final

import mcp_types as types
from mcp.shared.exceptions import MCPError

_OF_TRANSPORT: Final = {
    types.CONNECTION_CLOSED: ("Connection closed", "SSE stream"),
    types.PARSE_ERROR: ("Failed to parse JSON response", "Failed to parse SSE message"),
}
"""How the errors begin that the SDK makes up for a broken reply. Servers use these codes, too."""
_DESCRIBING: Final = {"name", "title", "uri", "description", "mime_type", "size"}


def tell_result(result: types.CallToolResult) -> str:
    """A line for each part, and one for the structured content unless the parts repeat it."""
    lines = [_tell_part(part) for part in result.content]
    if (data := result.structured_content) is not None and not _is_repeated(data, lines):
        lines.append(_spell(data))
    return "\n".join(lines)


def tell_error(error: Exception) -> str | None:
    """The reason in a JSON-RPC error. None for other faults, whose words may name an address."""
    if not isinstance(error, MCPError):
        return None
    if error.message.startswith(_OF_TRANSPORT.get(error.code, ())):
        return None
    reason = error.message or f"code {error.code}"
    return reason if error.data in (None, "") else f"{reason}\n{_spell(error.data)}"


def _tell_part(part: types.ContentBlock) -> str:
    match part:
        case types.TextContent(text=text):
            return text
        case types.ResourceLink():
            link = part.model_dump(include=_DESCRIBING, by_alias=True, exclude_none=True)
            return f"[link {_spell(link)}]"
        case types.EmbeddedResource(resource=types.TextResourceContents(uri=uri, text=text)):
            return f"[resource {uri}]\n{text}"
        case types.EmbeddedResource(resource=types.BlobResourceContents(uri=uri) as file):
            media = (file.mime_type or "").partition(";")[0]
            if media.startswith("text/") or media.endswith(("json", "xml")):
                with suppress(ValueError):
                    return f"[resource {uri}]\n{b64decode(file.blob).decode()}"
            return f"[resource {uri} left out: it is no text]"
    return f"[{part.type} left out]"


def _is_repeated(data: Any, lines: list[str]) -> bool:
    """Servers wrap a bare value in an object, and send a part for each item of a list."""
    values = [_parse(line) for line in lines]
    if data in values:
        return True
    match data:
        case {"result": bare} | {"content": bare} if len(data) == 1 and lines:
            return bare in (lines, values, *lines, *values)
    return False


def _parse(line: str) -> Any:
    try:
        return json.loads(line)
    except ValueError, RecursionError:
        return line


def _spell(value: Any) -> str:
    return json.dumps(value, ensure_ascii=False)
