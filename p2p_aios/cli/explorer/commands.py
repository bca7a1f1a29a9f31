"""`aios explorer`: serves the explorer's page on this machine, for any node."""

from typing import Annotated, Final

import typer

from p2p_aios.cli.shell.display import emit_fields
from p2p_aios.cli.shell.session import ask, current

PORT_DEFAULT: Final = 8640
"""Always the same, because a browser keeps what it knows of a chain by the page's address."""

app = typer.Typer(add_completion=False)


@app.command()
def explorer(
    port: Annotated[
        int, typer.Option(min=0, max=65535, help="Port on this machine. 0 selects a free one.")
    ] = PORT_DEFAULT,
    is_opened: Annotated[bool, typer.Option("--open", help="Open the page in your browser.")] = (
        False
    ),
) -> None:
    """Show the network in a browser. Stop with Ctrl-C.

    Every node serves the same page. But a dishonest node could change its page to hide wrong
    answers. This command serves the page from your own installation. With --checkpoint, the page
    starts from this committee.

    A private network is read with the key of your profile, or of $AIOS_KEY. The link then has a
    secret, which keeps other users of this machine out.

    \b
    aios explorer --open
    aios explorer --rpc https://node.example --checkpoint checkpoint.json
    """
    import trio

    from p2p_aios.sdk.explorer import open_page, page_path, serve_explorer

    url, *others = current().urls
    access = current().ca_file, current().find_signer, current().token, others
    trusted = current().read_trusted()
    chain_id, genesis = ask(lambda client: client.chain())
    if trusted is not None and trusted.is_lasting:
        # The page needs a recent committee. This client proves one.
        trusted = ask(lambda client: client.checkpoint())

    async def serve() -> None:
        async with trio.open_nursery() as nursery:
            page = await nursery.start(serve_explorer, url, port, *access) + page_path(trusted)
            emit_fields(
                {"page": page, "node": url, "network": genesis.network, "chain_id": chain_id.hex()}
            )
            if is_opened:
                await open_page(page)

    trio.run(serve)
