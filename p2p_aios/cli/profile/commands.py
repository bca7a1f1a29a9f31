"""`aios profile`: the settings that `aios init` has saved."""

from typing import Annotated, Any

import typer

from p2p_aios.cli.shell.display import emit_fields, emit_rows
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.session import current
from p2p_aios.system.settings import choose_profile, read_settings, remove_profile

app = new_group("Saved settings: a node, its token, and a key. `aios init NAME` creates a profile.")
ProfileArgument = Annotated[str, typer.Argument(metavar="PROFILE", help="Name of the profile.")]


@app.command("list")
def list_all() -> None:
    """List all profiles, without their tokens.

    \b
    aios profile list
    aios profile list --json
    """
    settings = read_settings(current().home)
    rows: list[dict[str, Any]] = [
        {
            "name": name,
            "rpc": profile.rpc,
            "key": profile.key,
            "has_token": profile.token is not None,
            "is_default": name == settings.default,
        }
        for name, profile in settings.profiles.items()
    ]
    emit_rows(rows, ("name", "rpc", "key", "has_token", "is_default"))


@app.command()
def use(name: ProfileArgument) -> None:
    """Make a profile the default one.

    \b
    aios profile use testnet
    """
    emit_fields({"default": name, "settings": str(choose_profile(current().home, name))})


@app.command()
def remove(name: ProfileArgument) -> None:
    """Remove a profile. Its key is not deleted.

    \b
    aios profile remove testnet
    """
    emit_fields({"removed": name, "settings": str(remove_profile(current().home, name))})
