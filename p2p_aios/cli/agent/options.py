"""How a command names an agent, and whether there is a chain to ask."""

from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from p2p_aios.cli.model.owners import own_keys
from p2p_aios.cli.shell.display import warn
from p2p_aios.cli.shell.session import current
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.units import Address, Hash

if TYPE_CHECKING:
    from p2p_aios.ledger.agents.queries import AgentView
    from p2p_aios.sdk import Client

HUB_DEFAULT: Final = "http://127.0.0.1:8700"
PROBE_S_MAX: Final = 3
AgentArgument = Annotated[
    str, typer.Argument(metavar="AGENT", help="A name, ADDRESS/NAME, or the number of an agent.")
]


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


def note_registration(owner: Address, name: str, is_registered: bool) -> None:
    with suppress(OSError, Invalid):
        note = registration_note(owner, name)
        if is_registered:
            note.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            note.touch()
        else:
            note.unlink(missing_ok=True)
