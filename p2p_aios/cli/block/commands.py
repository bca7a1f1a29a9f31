"""`aios block`: shows finalized blocks."""

from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2p_aios.cli.shell.arguments import checked, parse_place
from p2p_aios.cli.shell.display import emit, text_of
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.shell.streams import ends_with_reader
from p2p_aios.system.terminal import say
from p2p_aios.types.views import BlockSummary
from p2p_aios.units import Millis

if TYPE_CHECKING:
    from p2p_aios.sdk.client import Client

app = new_group("Show finalized blocks.")


@app.command()
def show(
    place: Annotated[
        str | None, typer.Argument(metavar="HEIGHT|HASH", help="Default: the latest block.")
    ] = None,
    has_transactions: Annotated[
        bool, typer.Option("--transactions", "--tx", help="Show the transactions.")
    ] = False,
    has_outcome: Annotated[
        bool, typer.Option("--events", help="Show receipts and events.")
    ] = False,
) -> None:
    """Show a finalized block.

    \b
    aios block show
    aios block show 120 --tx --events
    """
    at: Any = None if place is None else checked(parse_place)(place)
    emit(
        ask(
            lambda client: client.block(
                at, has_transactions=has_transactions, has_outcome=has_outcome
            )
        )
    )


@app.command()
def follow(
    count: Annotated[
        int | None, typer.Option("--count", "-n", min=1, help="Stop after this number of blocks.")
    ] = None,
) -> None:
    """Print each new block when it is final. Stop with Ctrl-C.

    \b
    aios block follow
    aios block follow --count 10 --json
    """

    async def run(client: "Client") -> None:
        seen = 0
        async with client.subscribe_blocks() as blocks:
            async for block in blocks:
                _print(block)
                seen += 1
                if seen == count:
                    return

    with ends_with_reader():
        ask(run)


def _print(block: BlockSummary) -> None:
    if current().is_json:
        emit(block)
        return
    header = block.header
    when = text_of(header.timestamp_ms, Millis)
    say(
        f"{header.height:>8}  {when}  view {header.view}  {block.transactions} tx"
        f"  {block.hash.hex()[:16]}",
    )
