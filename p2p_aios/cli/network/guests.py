"""What all commands with `--invite` share. Each step can be repeated after a crash."""

import os
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import trio
import typer

from p2p_aios.cli.network.profiles import plain_name, save_member, write_certificates
from p2p_aios.cli.shell.arguments import KEY_DEFAULT, new_passphrase, unlock
from p2p_aios.cli.shell.keyring import add_key, key_path
from p2p_aios.cli.shell.session import current, open_session
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.keystore import generate_key, read_keystore
from p2p_aios.errors import AiosError, Invalid, Trait, Unavailable
from p2p_aios.sdk.invitation import WORKER_ROLE, Invitation, WorkerTicket
from p2p_aios.sdk.joining import redeem, take_coins
from p2p_aios.system.settings import Profile, read_settings
from p2p_aios.system.terminal import warn
from p2p_aios.types.membership import MemberRole

VOTES_PAUSE_S: Final = 5.0
_COMMANDS: Final = {
    "validator": "aios node init FOLDER --invite FILE",
    "site": "aios worker join --invite FILE --data TABLE",
    WORKER_ROLE: "aios worker join --invite FILE",
}


def require_role(invitation: Invitation, *fitting: MemberRole) -> None:
    """A validator's key must be made in the folder of its node. Raises Invalid(`role_missing`)."""
    first = invitation.role_names[0]
    is_early = first == "validator" and _find_joined(invitation) is None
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
    before, name = current(), _find_joined(invitation)
    if name is None:
        is_member = invitation.worker is not WorkerTicket.COINS
        key = _choose_key(invitation) if key == KEY_DEFAULT else key
        if not (path := key_path(key)).exists():
            _make_key(key, passphrase_file, no_passphrase, may_ask=is_member)
        trio.run(_redeem_anywhere, invitation, unlock(key, passphrase_file))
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
        name = save_member(profile, invitation.nodes, invitation.checkpoint if is_member else None)
    rpc = before.rpc if before.is_rpc_named else None
    is_saved = before.checkpoint == Path(before.saved.checkpoint or "")
    checkpoint = None if is_saved else before.checkpoint
    session = open_session(rpc, before.is_json, name, checkpoint, before.unlock)
    session.unlocked.update(before.unlocked)


def _profiles() -> dict[str, Profile]:
    return read_settings(current().home).profiles


def _find_joined(invitation: Invitation) -> str | None:
    ticket = invitation.ticket.public_key.hex()
    return next((name for name, saved in _profiles().items() if saved.ticket == ticket), None)


def _choose_key(invitation: Invitation) -> str:
    """The member's key if it gets further roles. A new key has a name that is found again."""
    member = invitation.checkpoint.chain_id.hex(), invitation.name
    roles = ["validator", *invitation.role_names]
    own = [saved for saved in _profiles().values() if (saved.chain, saved.member) == member]
    # A key that had one of these roles was removed, perhaps because it has leaked.
    unfit = {saved.key for saved in own if any(map(saved.has_role, roles))}
    for saved in own:
        if saved.key and saved.key not in unfit:
            warn(f"your key {saved.key} gets the further roles")
            return saved.key
    return f"{plain_name(invitation.name)[:48]}-{invitation.ticket.address.hex()[:8]}"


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


async def _redeem_anywhere(invitation: Invitation, guest: KeyPair) -> None:
    """No single node can refuse the guest: it may be behind, or of another chain."""
    named = [current().rpc] if current().is_rpc_named else []
    chain, told = invitation.checkpoint.chain_id, False
    use = take_coins if invitation.worker is WorkerTicket.COINS else redeem
    with TemporaryDirectory(prefix="aios-") as folder:
        ca_file = write_certificates(Path(folder), invitation.nodes)
        while True:
            faults: list[AiosError] = []
            for url in named or [node.url for node in invitation.nodes]:
                try:
                    return await use(url, chain, invitation.ticket, guest, ca_file)
                except (Invalid, Unavailable) as fault:
                    faults.append(fault)
            refusals = [fault for fault in faults if isinstance(fault, Invalid)]
            if any(fault.has(Trait.LATER) for fault in refusals):
                if not told:
                    warn(f"waiting until enough validators have admitted {invitation.name}")
                told = True
            elif refusals or not told:
                raise (refusals or faults)[0]
            await trio.sleep(VOTES_PAUSE_S)
