"""How a command names an agent, and whether there is a chain to ask."""

import os
import re
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from p2p_aios.cli.model.owners import own_keys
from p2p_aios.cli.shell.arguments import checked
from p2p_aios.cli.shell.display import warn
from p2p_aios.cli.shell.session import current
from p2p_aios.codec.url import complete_url
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.types.pretrained import GGUF_TYPE, HUB_PART
from p2p_aios.units import Address, Hash

if TYPE_CHECKING:
    from compute.sdk.hub_client import HubClient
    from p2p_aios.ledger.api import AgentView
    from p2p_aios.sdk import Client

HUB_DEFAULT: Final = "http://127.0.0.1:8700"
PROBE_S_MAX: Final = 3
AgentArgument = Annotated[
    str, typer.Argument(metavar="AGENT", help="A name, ADDRESS/NAME, or the number of an agent.")
]


def hub_option(help: str, envvar: str | None = "AIOS_HUB") -> Any:
    return typer.Option(parser=checked(complete_url), envvar=envvar, metavar="URL", help=help)


def ask_hub[Result](url: str, call: Callable[["HubClient"], Awaitable[Result]]) -> Result:
    import trio

    from compute.sdk.hub_client import HubClient

    async def run() -> Result:
        async with HubClient(url, os.environ.get("AIOS_API_KEY")) as client:
            return await call(client)

    return trio.run(run)


def is_pretrained_name(text: str) -> bool:
    """Whether it is OWNER/NAME[:TYPE], and OWNER is no key, address or `dao` of a chain."""
    owner = text.partition("/")[0]
    if not re.fullmatch(f"{HUB_PART}/{HUB_PART}(:{GGUF_TYPE})?(@.+)?", text) or re.fullmatch(
        "(?i)dao|aios1.*", owner
    ):
        return False
    with suppress(Invalid):
        own_keys().parse_owner(owner)
        return False
    return True


async def look_up(client: "Client", text: str, signer: Address | None = None) -> "AgentView":
    """The user's own names go first. Raises as `find_agent`."""
    from compute.sdk.agents import find_agent

    owners = [owner for rank in own_keys(signer).ranks() for owner in rank]
    return await find_agent(client, text, owners, warn)


def probe_chain() -> Hash | None:
    """The id of the chain of the session's node. None if no node answers."""
    import trio

    async def probe() -> Hash | None:
        with trio.move_on_after(PROBE_S_MAX), suppress(Invalid, Unavailable):
            async with current().client(tries=1) as client:
                return (await client.chain())[0]
        return None

    return trio.run(probe)


def registration_note(owner: Address, name: str) -> Path:
    """While it exists, the name means no folder, even if no node answers. Otherwise a hub that
    starts before its node would give a paid agent away."""
    return current().home / "registered-agents" / f"{format_address(owner)}-{name}"


def note_registration(owner: Address, name: str, is_registered: bool, model: str = "") -> None:
    """model: the file or folder that the agent has brought. The note keeps its path."""
    with suppress(OSError, Invalid):
        note = registration_note(owner, name)
        if is_registered:
            note.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            note.touch()
            if model:
                note.write_bytes(os.fsencode(os.path.abspath(model)))
        else:
            note.unlink(missing_ok=True)
