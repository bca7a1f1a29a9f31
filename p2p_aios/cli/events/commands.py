"""`aios events`: follows the events of new blocks."""

from typing import TYPE_CHECKING, Annotated

import typer

from p2p_aios.cli.shell.display import emit, text_of
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.shell.streams import ends_with_reader
from p2p_aios.system.terminal import say
from p2p_aios.types.views import EventNotice
from p2p_aios.units import Millis

if TYPE_CHECKING:
    from p2p_aios.sdk.client import Client

app = new_group("Follow the events of new blocks.")


@app.callback()
def events() -> None:
    """Follow the events of new blocks."""


@app.command()
def follow(
    kinds: Annotated[
        str | None,
        typer.Option(
            metavar="NAME,...",
            help="Only these events, e.g. JobSettled,RoundSettled. Default: all.",
        ),
    ] = None,
    subject: Annotated[
        str | None,
        typer.Option(metavar="ADDRESS|ID", help="Only events of this address, job or task."),
    ] = None,
    count: Annotated[
        int | None, typer.Option("--count", "-n", min=1, help="Stop after this number of events.")
    ] = None,
) -> None:
    """Print each event when its block is final. Stop with Ctrl-C.

    \b
    aios events follow
    aios events follow --subject aios1... --json
    """
    names = [name.strip() for name in (kinds or "").split(",") if name.strip()]

    async def run(client: "Client") -> None:
        seen = 0
        async with client.subscribe_events(names, subject) as notices:
            async for notice in notices:
                _print(notice)
                seen += 1
                if seen == count:
                    return

    with ends_with_reader():
        ask(run)


def _print(notice: EventNotice) -> None:
    if current().is_json:
        emit(notice)
        return
    when = text_of(notice.timestamp_ms, Millis)
    origin = "the block" if notice.transaction is None else notice.transaction.hex()
    say(f"height {notice.height}  {when}  {type(notice.event).__name__}  by {origin}")
    emit(notice.event)
    say()
