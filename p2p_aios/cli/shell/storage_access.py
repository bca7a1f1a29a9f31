"""Shared by the commands that use stored objects: their names, keys, and the SDK's client."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated, TypeVar

import typer

from p2p_aios.cli.shell.arguments import PassphraseOption, checked, unlock
from p2p_aios.cli.shell.progress import open_steps
from p2p_aios.cli.shell.session import ask
from p2p_aios.codec.cid import parse_cid
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.system.terminal import warn

if TYPE_CHECKING:
    from p2p_aios.sdk.storage import StorageClient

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


def use_storage(act: "Callable[[StorageClient], Awaitable[T]]", key: KeyPair | None = None) -> T:
    """Run `act` at the session's node, and show its progress and its warnings."""
    # Imported here: the client needs a second of processor time, and `aios pump` rarely uses it.
    from p2p_aios.sdk.storage import StorageClient

    with open_steps() as show:
        return ask(
            lambda client: act(StorageClient(client, key, on_progress=show, on_warning=warn))
        )
