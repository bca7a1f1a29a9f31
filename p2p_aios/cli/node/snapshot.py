"""`aios node snapshot`: a node that is far behind skips the blocks in between."""

from pathlib import Path
from typing import Annotated

import typer

from p2p_aios.cli.shell.arguments import ConfigOption
from p2p_aios.cli.shell.display import emit_fields
from p2p_aios.cli.shell.progress import open_progress


def snapshot(
    checkpoint: Annotated[
        Path,
        typer.Argument(
            metavar="CHECKPOINT", help="From `aios node checkpoint`, at most 14 days old."
        ),
    ],
    config: ConfigOption = Path("node.toml"),
) -> None:
    """Fetch the current state from peers, with proofs, for a node that is stopped.

    The node then goes on from there. Its earlier blocks are moved to a folder of their own. If the
    command is interrupted, the next one goes on with what has arrived.

    \b
    aios node snapshot checkpoint.json --config mynode/node.toml
    """
    # Imported here: they bring libp2p along.
    import trio

    from p2p_aios.node.assembly import make_folder, network_config
    from p2p_aios.node.config import LogSection, load_config
    from p2p_aios.node.identity import load_checkpoint, load_genesis, load_identity
    from p2p_aios.node.joining.join import join_chain
    from p2p_aios.node.logs import configure_logging

    loaded = load_config(config)
    genesis = load_genesis(loaded.node.genesis)
    trusted = load_checkpoint(checkpoint, genesis)
    network = network_config(loaded, trusted.chain_id, load_identity(loaded))
    make_folder(data := loaded.node.data)
    configure_logging(LogSection("WARNING"))
    with open_progress("snapshot") as show:
        joined = trio.run(
            join_chain, data, genesis, trusted, network, lambda done: show(done / 100)
        )
    earlier = None if joined.earlier is None else str(joined.earlier)
    emit_fields({"height": joined.height, "records": joined.records, "earlier_blocks": earlier})
