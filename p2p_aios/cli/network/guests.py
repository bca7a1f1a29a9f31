"""What all commands with `--invite` share. Each step can be repeated after a crash."""

import os
import sys
from pathlib import Path
from typing import Final

import trio
import typer

from p2p_aios.cli.shell.arguments import KEY_DEFAULT, new_passphrase, unlock
from p2p_aios.cli.shell.keyring import add_key, key_path
from p2p_aios.cli.shell.session import current, open_session
from p2p_aios.crypto.keystore import generate_key, read_keystore
from p2p_aios.errors import Invalid
from p2p_aios.sdk.invitation import WORKER_ROLE, Invitation, WorkerTicket
from p2p_aios.sdk.joining import redeem_anywhere
from p2p_aios.sdk.profiles import (
    choose_key,
    find_joined,
    save_member,
)
from p2p_aios.system.settings import Profile
from p2p_aios.system.terminal import warn
from p2p_aios.types.membership import MemberRole

_COMMANDS: Final = {
    "validator": "aios node init FOLDER --invite FILE",
    "site": "aios worker join --invite FILE --data TABLE",
    WORKER_ROLE: "aios worker join --invite FILE",
}


def require_role(invitation: Invitation, *fitting: MemberRole) -> None:
    """A validator's key must be made in the folder of its node. Raises Invalid(`role_missing`)."""
    first = invitation.role_names[0]
    is_early = first == "validator" and find_joined(current().home, invitation) is None
    if is_early or not set(fitting) & set(invitation.roles):
        command = _COMMANDS.get(first, "aios init --invite FILE")
        why = f"this invitation is for the role {first}: use `{command}`"
        raise Invalid("role_missing", why)


def accept_invitation(
    invitation: Invitation, key: str, passphrase_file: Path | None, no_passphrase: bool = False
) -> None:
    """Join, unless that is done, and let the session use the member's profile.

    Raises as `redeem`, `unlock`, `add_key` and `save_member`.
    """
    before, name = current(), find_joined(current().home, invitation)
    if name is None:
        is_member = invitation.worker is not WorkerTicket.COINS
        key = choose_key(before.home, invitation) if key == KEY_DEFAULT else key
        if not (path := key_path(key)).exists():
            _make_key(key, passphrase_file, no_passphrase, may_ask=is_member)
        named = [before.rpc] if before.is_rpc_named else []
        trio.run(redeem_anywhere, invitation, unlock(key, passphrase_file), named)
        plain = "" if read_keystore(path).is_encrypted else "it is not encrypted; "
        warn(f"your key is {path}; {plain}keep a safe copy")
        profile = Profile(
            key=str(key_path(key).absolute()) if "/" in key or "." in key else key,
            chain=invitation.checkpoint.chain_id.hex(),
            member=invitation.name if is_member else None,
            roles=" ".join(invitation.role_names),
            ticket=invitation.ticket.public_key.hex(),
        )
        # Testnets come and go, and the checkpoint of a profile would refuse the next one.
        trusted = invitation.checkpoint if is_member else None
        name = save_member(before.home, profile, invitation.nodes, trusted)
    rpc = before.rpc if before.is_rpc_named else None
    is_saved = before.checkpoint == Path(before.saved.checkpoint or "")
    checkpoint = None if is_saved else before.checkpoint
    session = open_session(rpc, before.is_json, name, checkpoint, before.unlock)
    session.unlocked.update(before.unlocked)


def _make_key(name: str, file: Path | None, no_passphrase: bool, *, may_ask: bool) -> None:
    passphrase = None
    if no_passphrase or file is not None or os.environ.get("AIOS_PASSPHRASE"):
        passphrase = new_passphrase(name, file, no_passphrase)
    elif may_ask and sys.stdin.isatty():
        question = "Passphrase for your new key, or Enter for none"
        passphrase = typer.prompt(
            question, "", hide_input=True, confirmation_prompt=True, show_default=False, err=True
        )
    current().home.mkdir(mode=0o700, parents=True, exist_ok=True)
    key = generate_key()
    path = add_key(name, key, passphrase)
    current().unlocked[path] = key
