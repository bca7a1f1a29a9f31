"""`aios init`: creates what a new user needs, a key and a profile."""

from dataclasses import replace
from pathlib import Path
from typing import Annotated

import typer

from p2p_aios.cli.shell.arguments import (
    KEY_DEFAULT,
    NoPassphraseOption,
    PassphraseOption,
    new_passphrase,
    unlock,
)
from p2p_aios.cli.shell.display import emit_fields
from p2p_aios.cli.shell.keyring import add_key, key_address, key_path
from p2p_aios.cli.shell.session import Session, ask, change_session, current
from p2p_aios.crypto.keys import format_address
from p2p_aios.crypto.keystore import generate_key
from p2p_aios.errors import AiosError, Unavailable
from p2p_aios.system.refusal import attempting
from p2p_aios.system.settings import Profile, write_profile
from p2p_aios.system.terminal import warn

app = typer.Typer(add_completion=False)
CaFileOption = Annotated[
    Path | None,
    typer.Option(
        metavar="FILE", help="For https: the node's certificate, or its private authority."
    ),
]
InvitationOption = Annotated[
    Path | None,
    typer.Option(metavar="FILE", help="Join a private network as a researcher or auditor."),
]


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
    ca_file: CaFileOption = None,
    invite: InvitationOption = None,
) -> None:
    """Create a key and a profile. You can run this command again.

    A profile saves the current values of --rpc, $AIOS_TOKEN, --key, --checkpoint and --ca-file.
    Commands use the newest profile, unless --profile names another one.

    \b
    aios init
    aios init --invite uni.invite
    aios init testnet --rpc http://127.0.0.1:26782 --key alice
    """
    session = current()
    if invite is not None:
        if profile != "local" or ca_file:
            raise typer.BadParameter("an invitation brings the profile's name and certificates")
        return _join(invite, key, passphrase_file, no_passphrase)
    if (
        session.saved.ticket
        and session.is_rpc_named
        and str(session.checkpoint) == session.saved.checkpoint
    ):
        session = replace(session, checkpoint=None)  # It is of the network that has invited.
    ca_file = ca_file or session.ca_file
    if ca_file is not None:
        from p2p_aios.sdk.authorities import read_authorities

        read_authorities(ca_file)
    with attempting("settings_unwritable", f"make {session.home}"):
        session.home.mkdir(mode=0o700, parents=True, exist_ok=True)
    is_new = not key_path(key).exists()
    if is_new:
        add_key(key, generate_key(), new_passphrase(key, passphrase_file, no_passphrase))
    chosen = Profile(
        session.rpc,
        str(key_path(key).absolute()) if "/" in key or "." in key else key,
        session.token,
        None if session.checkpoint is None else str(session.checkpoint.absolute()),
        None if ca_file is None else str(ca_file.absolute()),
    )
    file = write_profile(session.home, profile, chosen, is_default=True)
    return emit_fields(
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


def _join(file: Path, key: str, passphrase_file: Path | None, no_passphrase: bool) -> None:
    from p2p_aios.cli.network.guests import accept_invitation, require_role
    from p2p_aios.sdk.invitation import read_invitation
    from p2p_aios.types.membership import MemberRole

    invitation = read_invitation(file)
    require_role(invitation, MemberRole.RESEARCHER, MemberRole.AUDITOR)
    accept_invitation(invitation, key, passphrase_file, no_passphrase)
    # A repeated invitation is not sent again. Only a node knows whether its member was removed.
    change_session(signers=[lambda: unlock(KEY_DEFAULT, passphrase_file)])
    try:
        ask(lambda client: client.status())
    except Unavailable as fault:
        warn(f"no node has confirmed that you are still a member: {fault.message}")
    told = {"network": invitation.network, "member": invitation.name}
    emit_fields({**told, "roles": current().saved.roles, "profile": current().saved_name})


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
