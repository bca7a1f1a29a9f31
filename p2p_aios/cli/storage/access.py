"""Shared by the commands of `aios storage`: names of objects, keys, and the node's store."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated, TypeVar

import typer

from p2p_aios.cli.shell.arguments import PassphraseOption, checked, unlock
from p2p_aios.cli.shell.session import ask
from p2p_aios.codec.cid import parse_cid
from p2p_aios.crypto.keys import KeyPair

if TYPE_CHECKING:
    from p2p_aios.storage.objects.node_store import NodeStore

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class Owning:
    """Options that name the key of an owner or reader."""

    key: Annotated[
        str,
        typer.Option("--key", "-k", envvar="AIOS_KEY", help="Your key: its name, or its file."),
    ] = "default"
    passphrase_file: PassphraseOption = None

    def unlock(self) -> KeyPair:
        """Raises as `arguments.unlock`."""
        return unlock(self.key, self.passphrase_file)


ObjectArgument = Annotated[
    bytes,
    typer.Argument(parser=checked(parse_cid), metavar="OBJECT", help="Its CID."),
]


def use_store(act: "Callable[[NodeStore], Awaitable[T]]") -> T:
    """Run `act` with the store of the session's node."""
    # Imported here: the client needs a second of processor time, and `aios pump` rarely uses it.
    from p2p_aios.storage.objects.node_store import NodeStore

    return ask(lambda client: act(NodeStore(client)))
