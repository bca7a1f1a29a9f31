"""`aios explorer`: serves the explorer's page on this machine, for any node."""

import json
import webbrowser
from base64 import urlsafe_b64encode
from typing import TYPE_CHECKING, Annotated, Final
from urllib.parse import urlsplit

import typer

from p2p_aios.cli.shell.display import emit_fields
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.codec import schema

if TYPE_CHECKING:
    from p2p_aios.sdk import Trusted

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

    from p2p_aios.cli.explorer.remote import serve_explorer
    from p2p_aios.rpc.http.local import open_in_browser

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
            if is_opened and urlsplit(page).path != "/":
                await open_in_browser(page)
            elif is_opened:
                await trio.to_thread.run_sync(webbrowser.open, page)

    trio.run(serve)


def page_path(trusted: "Trusted | None") -> str:
    """The path of the page. Its fragment names the checkpoint; browsers send it to nobody."""
    if trusted is None:
        return "/"
    text = json.dumps(schema.to_json(trusted), separators=(",", ":"))
    return f"/#/?trust={urlsafe_b64encode(text.encode()).decode().rstrip('=')}"
