"""`aios provider`: offer room on the disk of a node for the files of others."""

from typing import Annotated, Final

import typer

from p2p_aios.cli.shell.arguments import checked, parse_owner
from p2p_aios.cli.shell.display import emit_table
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.session import ask
from p2p_aios.cli.shell.signing import Signing, submit
from p2p_aios.ledger.api import ListProviders, Providers, bond_for, list_providers
from p2p_aios.types.storage import PRICED_LEAVES, OfferStorage, WithdrawStorage
from p2p_aios.units import Address, Amount, parse_amount

PRICE: Final = Amount(2_000)

app = new_group("Store files for others, and earn coins.")


@app.command("list")
def show_list() -> None:
    """List the storage providers. Their prices are for one GiB in one epoch.

    \b
    aios provider list
    """
    found = ask(lambda client: client.read(list_providers, ListProviders()))
    columns = ("address", "room", "used", "columns", "price", "income", "bond", "misses")
    emit_table(found, Providers, columns)


@app.command()
@spread
def offer(
    room_gib: Annotated[
        int, typer.Option("--room", min=1, max=1 << 20, metavar="GIB", help="GiB to offer.")
    ],
    owner: Annotated[
        bytes,
        typer.Option(
            parser=checked(parse_owner),
            metavar="ADDRESS|KEY",
            help="Account that is paid, and that gets the bond back.",
        ),
    ],
    signing: Signing,
    price: Annotated[
        int | None,
        typer.Option(
            parser=checked(parse_amount),
            metavar="AMOUNT",
            help="Lowest price for one GiB in one epoch. Default: 0.00002 (0.09 a month).",
        ),
    ] = None,
    node: Annotated[
        str,
        typer.Option(metavar="MULTIADDRESS", help="Address of the node for readers, with /p2p/."),
    ] = "",
) -> None:
    """Offer room for the files of others, or change the offer. Sign it with the key of the node.

    The key of the node pays the bond: 0.1 AIOS for each GiB, and at least the bond of a worker. So
    send it some coins first. The node then stores what the chain gives it, and proves in each epoch
    that it still has it. Let it run: who does not answer for three epochs loses its files, and a
    part of the bond.

    \b
    aios tx send aios1… 11
    aios provider offer --room 50 --owner alice --key mynode/validator.pem
    """
    _, genesis = ask(lambda client: client.chain())
    room = room_gib * PRICED_LEAVES
    bond = bond_for(genesis.params, room)
    least = PRICE if price is None else Amount(price)
    submit(signing, OfferStorage(Address(owner), room, least, bond, node))


@app.command()
@spread
def withdraw(signing: Signing) -> None:
    """Stop. Other providers take over the files, and then the owner gets the bond back.

    Let the node run until `aios provider list` does not show it any more.

    \b
    aios provider withdraw --key mynode/validator.pem
    """
    submit(signing, WithdrawStorage())
