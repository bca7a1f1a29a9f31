"""Parsers of command-line values, and the options that several commands share."""

import csv
import os
import re
import stat
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from p2p_aios.cli.shell.names import ask_anywhere
from p2p_aios.cli.shell.session import RPC_DEFAULT, change_session, current
from p2p_aios.crypto.keys import KeyPair, parse_address
from p2p_aios.crypto.passphrase import read_passphrase_file
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable
from p2p_aios.errors import AiosError, Invalid
from p2p_aios.system.terminal import escape, warn
from p2p_aios.units import Address, Hash, parse_amount

if TYPE_CHECKING:
    from p2p_aios.types.membership import MemberRole

KEY_DEFAULT: Final = "default"


def is_confirmed() -> bool:
    """Ask at the terminal. False without one."""
    if not sys.stdin.isatty():
        return False
    warn("Type yes to go on.")
    return sys.stdin.readline().strip().lower() in ("y", "yes")


def checked[**Given, T](parse: Callable[Given, T]) -> Callable[Given, T]:
    """`parse`, but with errors as usage errors. The original error is kept as the cause."""

    def convert(*given: Given.args, **named: Given.kwargs) -> T:
        try:
            return parse(*given, **named)
        except AiosError as fault:
            raise typer.BadParameter(fault.message) from fault

    return convert


def split_names(texts: Sequence[str]) -> list[str]:
    """Split the uses of an option at their commas. A name with a comma has quotes."""
    return [name.strip() for row in csv.reader("\n".join(texts).splitlines()) for name in row]


def parse_id(text: str) -> Hash:
    """Raises Invalid(`id_malformed`)."""
    try:
        value = bytes.fromhex(text.removeprefix("0x"))
    except ValueError:
        value = b""
    if len(value) != 32:
        raise Invalid("id_malformed", f"{text!r} is not an id: an id has 64 hexadecimal digits")
    return Hash(value)


def parse_short_id(text: str) -> Hash:
    """An id, or at least its first four digits. Raises as `parse_id` and `complete_work_id`."""
    if not re.fullmatch("[0-9a-f]{4,63}", prefix := text.lower().removeprefix("0x").rstrip("…")):
        return parse_id(text)
    from p2p_aios.sdk.names import complete_work_id

    return ask_anywhere(lambda client: complete_work_id(client, prefix))


def parse_owner(text: str, role: "MemberRole | None" = None) -> Address:
    """As `parse_account`, or else the name of a member. Also raises as `find_member`."""
    try:
        return parse_account(text)
    except Invalid as fault:
        is_no_name = text == KEY_DEFAULT or text.lower().startswith("aios1") or ".pem" in text
        is_no_key = " " in text and "/" not in text
        has_network = current().rpc != RPC_DEFAULT or current().key is not None
        if is_no_name or not (is_no_key or has_network):
            raise
        from p2p_aios.sdk.names import find_member, learn_names

        try:
            members = ask_anywhere(learn_names)
        except AiosError as failure:
            raise (failure if is_no_key or current().saved.member else fault) from None
        if not members:
            raise
    return find_member(members, text, role).account


def parse_account(text: str) -> Address:
    """An address, or the name of one of the user's keys.

    Raises Invalid: `address_malformed`, `key_ambiguous`, and as `key_address`.
    """
    from p2p_aios.cli.shell.keyring import key_address

    if text == KEY_DEFAULT and (signing := signing_name(text)) != text:
        raise Invalid(
            "key_ambiguous",
            f"`{text}` can mean the key with that name or {signing!r}, the key of the profile: "
            "give the address or the path of the key file",
        )
    return parse_address(text) if text.lower().startswith("aios1") else key_address(text)


def choose_owner(owner: str, key: str | None) -> Address:
    """The account that a command shows: that of `OwnerOption`, or else of `OwnerArgument`."""
    if key is not None and owner not in (key, KEY_DEFAULT, os.environ.get("AIOS_KEY")):
        raise typer.BadParameter("name the account either as an argument or with --key")
    return parse_owner(signing_name(owner if key is None else key))


def parse_place(text: str) -> int | Hash:
    """A height or a block hash. Raises Invalid(`id_malformed`)."""
    if text.isdecimal() and len(text) < 20:
        return int(text)
    try:
        return parse_id(text)
    except Invalid as fault:
        fault.message = f"{text!r} is neither a height nor a block hash with 64 hexadecimal digits"
        raise


def _use_json(is_wanted: bool) -> None:
    if is_wanted:
        change_session(is_json=True)


AddressArgument = Annotated[
    bytes, typer.Argument(parser=checked(parse_owner), metavar="ADDRESS|KEY")
]
AmountArgument = Annotated[int, typer.Argument(parser=checked(parse_amount), metavar="AMOUNT")]
IdArgument = Annotated[bytes, typer.Argument(parser=checked(parse_short_id), metavar="ID")]
OwnerArgument = Annotated[
    str,
    typer.Argument(
        metavar="ADDRESS|KEY", envvar="AIOS_KEY", help="An address, one of your keys, or a member."
    ),
]
OwnerOption = Annotated[
    str | None, typer.Option("--key", "-k", help="One of your keys, in place of the argument.")
]
ConfigOption = Annotated[
    Path, typer.Option("--config", "-c", help="Configuration file of the node.")
]
JsonOption = Annotated[
    bool,
    typer.Option(
        "--json", callback=_use_json, help="Print JSON, for programs: one value per line."
    ),
]
"""A command's own --json. It changes the session, so the command need not read it."""
OutOption = Annotated[Path, typer.Option("--out", "-o", help="File to write.")]
StdoutOption = Annotated[
    Path | None, typer.Option("--out", "-o", help="File to write. Default: standard output.")
]
AfterOption = Annotated[
    str | None, typer.Option(help="Start after this id, the last one of the previous page.")
]
KeyOption = Annotated[
    str,
    typer.Option(
        "--key", "-k", envvar="AIOS_KEY", help="Key that signs: its name, or the path of its file."
    ),
]
FeeOption = Annotated[
    int | None,
    typer.Option(
        parser=checked(parse_amount), metavar="AMOUNT", help="Fee in AIOS. Default: the minimum."
    ),
]
TimeoutOption = Annotated[float, typer.Option("--timeout", help="Seconds to wait for the result.")]
PassphraseOption = Annotated[
    Path | None,
    typer.Option(
        "--passphrase-file",
        envvar="AIOS_PASSPHRASE_FILE",
        help="File whose first line is the passphrase, or a pipe.",
    ),
]
NoPassphraseOption = Annotated[
    bool, typer.Option("--no-passphrase", help="Do not encrypt the key. Only for test coins.")
]


def read_passphrase(file: Path | None, question: str, *, is_new: bool = False) -> str:
    """The passphrase from the file, else from $AIOS_PASSPHRASE, else from the terminal.

    Raises Invalid: `passphrase_file_unreadable`, `passphrase_file_mode`, `passphrase_required`.
    """
    if file is not None:
        return read_first_line(file)
    if (given := os.environ.get("AIOS_PASSPHRASE")) is not None:
        return given
    instead = "set AIOS_PASSPHRASE_FILE or AIOS_PASSPHRASE; most commands take --passphrase-file"
    return ask_secret(question, instead, is_new=is_new)


def ask_secret(question: str, instead: str, *, is_new: bool = False) -> str:
    """A secret from the terminal. Raises Invalid(`passphrase_required`), which says what to do
    instead."""
    if not sys.stdin.isatty():
        raise Invalid("passphrase_required", f"there is no terminal to ask for it: {instead}")
    return str(
        typer.prompt(escape(question), hide_input=True, confirmation_prompt=is_new, err=True)
    )


def new_passphrase(name: str, file: Path | None, no_passphrase: bool) -> str | None:
    """The passphrase for a new key; None: no encryption. Raises Invalid(`passphrase_empty`)."""
    if no_passphrase:
        if file is not None and str(file) != os.environ.get("AIOS_PASSPHRASE_FILE"):
            raise typer.BadParameter("use either --no-passphrase or --passphrase-file")
        return None
    passphrase = read_passphrase(file, f"New passphrase of {name}", is_new=True)
    if not passphrase:
        raise Invalid(
            "passphrase_empty",
            "the passphrase is empty; for a key without one, use --no-passphrase",
        )
    return passphrase


def unlock(name: str, passphrase_file: Path | None) -> KeyPair:
    """The key called `name`. Asks for the passphrase if the key is encrypted.

    `default` means the key of the profile, if the profile names one.
    """
    from p2p_aios.cli.shell.keyring import key_path
    from p2p_aios.crypto.keystore import read_keystore

    name = signing_name(name)
    path, unlocked = key_path(name), current().unlocked
    if path not in unlocked:
        keystore, question = read_keystore(path), f"Passphrase of {name}"
        named = os.environ.get("AIOS_PASSPHRASE_FILE")  # Not every command has the option.
        file = passphrase_file or (Path(named) if named else None)
        passphrase = read_passphrase(file, question) if keystore.is_encrypted else None
        unlocked[path] = keystore.open(passphrase)
    return unlocked[path]


def signing_name(name: str) -> str:
    """Name of the key that signs: `name`, or for `default` the key of the profile."""
    return current().key or name if name == KEY_DEFAULT else name


def read_first_line(file: Path) -> str:
    """A secret from the first line of a file that others cannot read, or of a pipe.

    Raises Invalid: `passphrase_file_unreadable`, `passphrase_file_mode`.
    """

    def check(status: os.stat_result) -> None:
        # Nobody else can read a pipe. The ACL of systemd's credential looks like a group's right.
        is_credential = str(file.parent) == os.environ.get("CREDENTIALS_DIRECTORY")
        if stat.S_ISREG(status.st_mode) and status.st_mode & 0o077 and not is_credential:
            raise Invalid(
                "passphrase_file_mode",
                f"other users can read {file} (mode {stat.S_IMODE(status.st_mode):04o}); "
                f"run `chmod 600 {file}`",
            )

    try:
        return read_passphrase_file(file, check)
    except (FileMissing, FileUnreadable, FileMalformed) as fault:
        raise Invalid(
            "passphrase_file_unreadable", f"cannot read the passphrase: {fault}"
        ) from None
