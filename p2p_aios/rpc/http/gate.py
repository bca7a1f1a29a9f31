"""The gate of a private network. It stands before the router, so a new route is closed, too."""

from typing import Final

from starlette.types import ASGIApp, Message, Receive, Scope, Send

from p2p_aios.rpc.guests.readers import Readership
from p2p_aios.rpc.http.bodies import refuse, with_headers
from p2p_aios.rpc.http.caller import Caller
from p2p_aios.types.sign_in import members_only

DOORS: Final = {"/health": ("GET", "HEAD"), "/sign-in": ("GET", "POST"), "/join": ("POST",)}
"""The only requests of strangers that reach a handler."""
KEY_PATHS: Final = ("/v1/files", "/v1/batches", "/job/")
"""A key for the Batch API opens the paths that begin so. They show only what belongs to it."""
UNCACHED: Final = {"cache-control": "private, no-store"}


class MembersGate:
    def __init__(self, app: ASGIApp, readers: Readership) -> None:
        self._app = app
        self._readers = readers

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        caller: Caller = scope["caller"]
        method, path = scope["method"], scope["path"]
        if self._readers.is_private:
            send = with_headers(send, UNCACHED)
        is_door = method in DOORS.get(path, ()) or (caller.key_name and path.startswith(KEY_PATHS))
        if caller.has_token or (scope["type"] == "http" and is_door):
            await self._app(scope, receive, send)
        elif caller.is_stranger or not await self._serve(caller, scope, receive, send):
            # Members, too, greet a node in this way before they sign in.
            if method != "HEAD" or path not in ("/", "/ready"):
                self._readers.refusals.note(caller.host, f"{method} {path}")
            await refuse(members_only())(scope, receive, send)

    async def _serve(self, caller: Caller, scope: Scope, receive: Receive, send: Send) -> bool:
        """Serve while the caller may read. False if that has ended before the answer began."""
        has_begun = False

        async def answer(message: Message) -> None:
            nonlocal has_begun
            has_begun = True
            await send(message)

        with self._readers.watch(caller.guest.address if caller.guest else None) as request:
            await self._app(scope, receive, answer)
        return has_begun or not request.cancelled_caught
