"""`aios key`: creates, imports, lists and shows keys."""

from pathlib import Path
from typing import Annotated

import typer

from p2p_aios.cli.shell.arguments import (
    NoPassphraseOption,
    PassphraseOption,
    new_passphrase,
    read_passphrase,
    signing_name,
    unlock,
)
from p2p_aios.cli.shell.display import emit_either, emit_fields, emit_rows
from p2p_aios.cli.shell.keyring import add_key, key_address, key_path, key_public, list_keys
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.crypto.keystore import generate_key, is_encrypted, read_keystore
from p2p_aios.crypto.publichalf import encode_public_pem, write_public_half
from p2p_aios.errors import Invalid
from p2p_aios.system.terminal import warn

app = new_group(
    "Create, import, list and show keys. They are files in $AIOS_HOME/keys (~/.aios/keys)."
)
NameArgument = Annotated[
    str, typer.Argument(metavar="NAME", help="Name of the key, or path of its file.")
]


@app.command()
def new(
    name: NameArgument = "default",
    passphrase_file: PassphraseOption = None,
    no_passphrase: NoPassphraseOption = False,
) -> None:
    """Create a key and print its address.

    \b
    aios key new alice
    AIOS_PASSPHRASE=... aios key new alice
    aios key new test --no-passphrase
    """
    _add(name, generate_key(), new_passphrase(name, passphrase_file, no_passphrase))


@app.command("import")
def import_key(
    name: NameArgument,
    source: Annotated[Path, typer.Argument(metavar="FILE", help="Key file in PKCS#8 PEM format.")],
    passphrase_file: PassphraseOption = None,
    no_passphrase: NoPassphraseOption = False,
) -> None:
    """Copy a key from a file into your folder of keys.

    If the file is encrypted, the copy has the same passphrase. If not, you choose a new passphrase.
    With --no-passphrase the copy is not encrypted.

    \b
    aios key import alice backup/alice.pem
    aios key import test old.pem --no-passphrase
    """
    keystore = read_keystore(source)
    if keystore.is_encrypted:
        passphrase: str | None = read_passphrase(passphrase_file, f"Passphrase of {source}")
        key = keystore.open(passphrase)
        if no_passphrase:
            passphrase = None
    else:
        key = keystore.open(None)
        passphrase = new_passphrase(name, passphrase_file, no_passphrase)
    _add(name, key, passphrase)


@app.command("list")
def list_all() -> None:
    """List your keys and their addresses. This needs no passphrase.

    \b
    aios key list
    aios key list --json
    """
    emit_rows([_row(name) for name in list_keys()], ("name", "address", "encrypted"))


@app.command()
def show(
    name: Annotated[
        str | None,
        typer.Argument(
            metavar="NAME",
            help="Name of the key, or path of its file. Default: the key `default`, or if there is "
            "none, that of the profile.",
        ),
    ] = None,
) -> None:
    """Show the address and the public key of a key. This needs no passphrase.

    Read the fingerprint to a site that wants to confirm your tasks and studies.

    \b
    aios key show alice
    """
    from compute.contributor.approval.fingerprints import fingerprint_of_key

    if name is None:
        name = _choose_shown_key()
    public = key_public(name)
    emit_fields(
        {
            "name": name,
            "address": format_address(key_address(name)),
            "public_key": public.hex(),
            "encrypted": is_encrypted(key_path(name)),
            "file": str(key_path(name)),
            "fingerprint": fingerprint_of_key(key_address(name)),
        }
    )


def _choose_shown_key() -> str:
    signing = signing_name("default")
    if not key_path("default").exists():
        return signing
    if signing != "default":
        warn(f"your profile signs with another key; see `aios key show {signing}`")
    return "default"


@app.command("export-public")
def export_public(name: NameArgument = "default", passphrase_file: PassphraseOption = None) -> None:
    """Print the public key in PEM format.

    If the .pub file next to the key is missing or belongs to another key, this command asks for the
    passphrase and writes a new .pub file.

    \b
    aios key export-public alice > alice.pub.pem
    """
    try:
        public = key_public(name)
    except Invalid as fault:
        if fault.code not in ("public_key_missing", "public_key_differs"):
            raise
        # Use the path, because the name `default` means the key of the profile.
        key = unlock(str(key_path(name)), passphrase_file)
        write_public_half(key_path(name), key)
        public = key.public_key
    pem = encode_public_pem(public)
    emit_either({"name": name, "pem": pem}, *pem.splitlines())


def _add(name: str, key: KeyPair, passphrase: str | None) -> None:
    path = add_key(name, key, passphrase)
    emit_fields({"name": name, "address": format_address(key.address), "file": str(path)})


def _row(name: str) -> dict[str, object]:
    try:
        address: str | None = format_address(key_address(name))
        encrypted: bool | None = is_encrypted(key_path(name))
    except Invalid:
        # A damaged file must not hide the others. `show` reports what is wrong with it.
        address, encrypted = None, None
    return {"name": name, "address": address, "encrypted": encrypted}
