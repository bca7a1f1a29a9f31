"""`aios init`: creates what a new user needs, a key and a profile."""

from dataclasses import replace
from pathlib import Path
from typing import Annotated

import typer

from p2p_aios.cli.shell.arguments import NoPassphraseOption, PassphraseOption, new_passphrase
from p2p_aios.cli.shell.display import emit_fields
from p2p_aios.cli.shell.keyring import add_key, key_address, key_path
from p2p_aios.cli.shell.session import Session, current
from p2p_aios.cli.shell.settings import Profile, write_profile
from p2p_aios.crypto.keys import format_address
from p2p_aios.crypto.keystore import generate_key
from p2p_aios.errors import AiosError, Unavailable
from p2p_aios.system.refusal import reason

app = typer.Typer(add_completion=False)


@app.command()
def init(
    profile: Annotated[
        str, typer.Argument(metavar="PROFILE", help="Name of the profile.")
    ] = "local",
    key: Annotated[
        str, typer.Option("--key", "-k", help="Key that signs. It is created if it does not exist.")
    ] = "default",
    passphrase_file: PassphraseOption = None,
    no_passphrase: NoPassphraseOption = False,
    ca_file: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE", help="For https: the node's certificate, or its private authority."
        ),
    ] = None,
) -> None:
    """Create a key and a profile. You can run this command again.

    A profile saves the current values of --rpc, $AIOS_TOKEN, --key, --checkpoint and --ca-file.
    Commands use the newest profile, unless --profile names another one.

    \b
    aios init
    aios init testnet --rpc http://127.0.0.1:26782 --key alice
    """
    session = current()
    ca_file = ca_file or session.ca_file
    if ca_file is not None:
        from p2p_aios.sdk.authorities import read_authorities

        read_authorities(ca_file)
    try:
        session.home.mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError as error:
        raise Unavailable(
            "settings_unwritable", f"cannot make {session.home}: {reason(error)}"
        ) from None
    is_new = not key_path(key).exists()
    if is_new:
        add_key(key, generate_key(), new_passphrase(key, passphrase_file, no_passphrase))
    chosen = Profile(
        session.rpc,
        key,
        session.token,
        None if session.checkpoint is None else str(session.checkpoint.absolute()),
        None if ca_file is None else str(ca_file.absolute()),
    )
    file = write_profile(session.home, profile, chosen, is_default=True)
    emit_fields(
        {
            "profile": profile,
            "settings": str(file),
            "rpc": session.rpc,
            "network": _network(replace(session, ca_file=ca_file)),
            "key": key,
            "is_new": is_new,
            "address": format_address(key_address(key)),
        }
    )


def _network(session: Session) -> str | None:
    """Name of the node's network, or None if the node does not answer."""
    import trio

    async def find() -> str:
        async with session.client() as client:
            return (await client.status()).network

    try:
        return trio.run(find)
    except AiosError:
        return None
