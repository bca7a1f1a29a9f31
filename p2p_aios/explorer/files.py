"""Serves the explorer: its page at `GET /`, its other files under `/explorer/`.

The files are read once. A browser may run only scripts and styles that come from here as files: no
inline ones, none of other sites, and no text that becomes HTML.
"""

import gzip
import json
from dataclasses import dataclass
from functools import cached_property
from hashlib import sha256
from pathlib import Path
from typing import Any, Final

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from p2p_aios.explorer.shapes import describe_shapes
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.rulebook import Rulebook

FOLDER: Final = Path(__file__).parent
INDEX: Final = "index.html"
SERVED: Final = "served.json"
"""Says whether the node that the page shows also serves the page."""
SHAPES: Final = "proof/shapes.json"
"""The types of the ledger: the page needs them to encode and decode records."""
MEDIA_TYPES: Final = {
    ".html": "text/html",
    ".css": "text/css",
    ".js": "text/javascript",
    ".svg": "image/svg+xml",
}
"""Of the files that are served. All others in the folder stay here."""
POLICY: Final = "; ".join(
    (
        "default-src 'none'",
        "script-src 'self'",
        "style-src 'self'",
        "img-src 'self'",
        "connect-src 'self'",
        "base-uri 'none'",
        "form-action 'none'",
        "frame-ancestors 'none'",
        "require-trusted-types-for 'script'",
        "trusted-types 'none'",
    )
)
HEADERS: Final = {
    "content-security-policy": POLICY,
    "cross-origin-opener-policy": "same-origin",
    "cross-origin-resource-policy": "same-origin",
    "referrer-policy": "no-referrer",
    "x-content-type-options": "nosniff",
    "x-frame-options": "DENY",
    # A browser keeps the files, and asks each time whether they are still the same.
    "cache-control": "no-cache",
    "vary": "accept-encoding",
}


@dataclass(frozen=True)
class PageFile:
    """A file as it is sent."""

    content: bytes
    media_type: str

    @cached_property
    def tag(self) -> str:
        """Another one for other content."""
        return f'"{sha256(self.content).hexdigest()[:32]}"'

    @cached_property
    def compressed(self) -> bytes:
        """The content in gzip. It is compressed once, when it is sent for the first time."""
        return gzip.compress(self.content, mtime=0)


def read_files(folder: Path = FOLDER) -> dict[str, PageFile]:
    """What is served, by its path inside the folder."""
    return {
        path.relative_to(folder).as_posix(): PageFile(path.read_bytes(), MEDIA_TYPES[path.suffix])
        for path in sorted(folder.rglob("*"))
        if path.suffix in MEDIA_TYPES
    }


def explorer_routes(node: str | None = None, *, rulebook: Rulebook = RULEBOOK) -> tuple[Route, ...]:
    """The page and its files, for the RPC's web application.

    node: URL of the node that the page reads, if another program than this node serves the page.
    `served.json` tells the page: code that comes from the node which it checks proves little.
    rulebook: the chapters whose records the page can check.
    """
    served = {"local": False} if node is None else {"local": True, "node": node}
    files = {**read_files(), SERVED: _json_file(served)}

    async def respond(request: Request) -> Response:
        path = request.path_params.get("path", INDEX)
        if path == SHAPES and path not in files:  # Making it would delay each start.
            files[path] = _json_file(describe_shapes(rulebook))
        file = files.get(path)
        if file is None:
            return Response("there is no such file\n", 404, HEADERS, "text/plain")
        headers = {**HEADERS, "etag": f"W/{file.tag}"}
        if file.tag in request.headers.get("if-none-match", ""):
            return Response(status_code=304, headers=headers)
        content = file.content
        if "gzip" in request.headers.get("accept-encoding", ""):
            headers["content-encoding"] = "gzip"
            content = file.compressed
        return Response(content, headers=headers, media_type=file.media_type)

    return (
        Route("/", respond, methods=["GET"]),
        Route("/explorer/{path:path}", respond, methods=["GET"]),
    )


def _json_file(value: Any) -> PageFile:
    return PageFile(json.dumps(value, separators=(",", ":")).encode(), "application/json")
