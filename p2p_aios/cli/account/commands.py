"""`aios account`: balances, histories and the supply."""

from typing import TYPE_CHECKING, Annotated, Final

import typer

from p2p_aios.cli.shell.arguments import (
    KEY_DEFAULT,
    OwnerArgument,
    OwnerOption,
    checked,
    choose_owner,
)
from p2p_aios.cli.shell.display import emit, emit_json, print_table, text_of
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.codec import schema
from p2p_aios.types.history import HistoryEntry
from p2p_aios.types.receipt import SUCCESS
from p2p_aios.units import Address, Amount, Hash, Millis, format_amount

if TYPE_CHECKING:
    from p2p_aios.sdk.client import Client

COLUMNS: Final = ("height", "time", "what", "AIOS", "fee", "other account", "transaction")

app = new_group("Show balances, histories and the supply.")


@app.command()
def show(owner: OwnerArgument = KEY_DEFAULT, key: OwnerOption = None) -> None:
    """Show the balance and the nonces of an account. Default: the account of your signing key.

    \b
    aios account show
    aios account show aios1... --json
    """
    address: Address = checked(choose_owner)(owner, key)
    emit(ask(lambda client: client.account(address)))


@app.command()
def history(
    owner: OwnerArgument = KEY_DEFAULT,
    key: OwnerOption = None,
    count: Annotated[
        int, typer.Option("--count", "-n", min=1, help="Largest number of entries.")
    ] = 20,
) -> None:
    """Show the transactions and payments that concern an account, newest first.

    \b
    aios account history
    aios account history aios1... --count 500 --json
    """
    address: Address = checked(choose_owner)(owner, key)

    async def read(client: "Client") -> list[HistoryEntry]:
        from p2p_aios.sdk.histories import walk_history

        return [entry async for entry in walk_history(client, address, count)]

    entries = ask(read)
    if current().is_json:
        emit_json([schema.to_json(entry) for entry in entries])
    else:
        print_table(COLUMNS, [_row(entry) for entry in entries])


def _row(entry: HistoryEntry) -> list[str]:
    """The cells of COLUMNS."""
    sign = "-" if entry.spent else "+" if entry.received else ""
    return [
        str(entry.place.height),
        text_of(entry.timestamp_ms, Millis),
        entry.what if entry.code == SUCCESS else f"{entry.what} ({entry.code})",
        sign + format_amount(Amount(entry.received + entry.spent)),
        format_amount(entry.fee),
        text_of(entry.other, Address),
        text_of(entry.transaction, Hash),
    ]


@app.command()
def supply() -> None:
    """Show the token supply, and how it is divided into pools.

    \b
    aios account supply
    """
    emit(ask(lambda client: client.supply()))
