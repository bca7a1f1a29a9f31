"""`aios node`: runs a node and shows its status."""

import json
from pathlib import Path
from typing import Annotated

import typer

from p2p_aios.cli.shell.arguments import ConfigOption, OutOption, StdoutOption
from p2p_aios.cli.shell.display import emit, emit_fields, emit_json, emit_table
from p2p_aios.cli.shell.files import write_file
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.codec import schema
from p2p_aios.sdk.checkpoint import encode_checkpoint
from p2p_aios.system.terminal import say
from p2p_aios.types.views import Peers

app = new_group("Run a node, and show its status.")


@app.command(hidden=True)
def validators() -> None:
    """The former name of `aios validator list`.

    \b
    aios node validators
    """
    from p2p_aios.cli.validator.commands import show_list

    show_list()


@app.command()
def run(config: ConfigOption = Path("node.toml")) -> None:
    """Run a node until you stop it with Ctrl-C or SIGTERM.

    \b
    aios node init mynode --genesis genesis.json
    aios node run --config mynode/node.toml
    """
    # Imported here: it brings libp2p along.
    from p2p_aios.node.run import run_node

    run_node(config)


@app.command()
def init(
    folder: Annotated[Path, typer.Argument(metavar="FOLDER", help="New folder for the node.")],
    genesis: Annotated[Path, typer.Option(help="Genesis file of the chain. It is copied.")],
    listen: Annotated[
        str, typer.Option(help="Multiaddress for other nodes.")
    ] = "/ip4/0.0.0.0/tcp/9645",
    rpc_listen: Annotated[str, typer.Option(help="host:port for clients.")] = "127.0.0.1:8645",
    peers: Annotated[
        list[str] | None,
        typer.Option("--peer", help="Multiaddress of another node. Repeat it for more nodes."),
    ] = None,
    is_validator: Annotated[
        bool, typer.Option("--validator", help="Also create a key for a validator.")
    ] = False,
) -> None:
    """Create the folder of a node: configuration, genesis and keys.

    \b
    aios node init mynode --genesis genesis.json --peer /ip4/192.0.2.1/tcp/9645/p2p/16Uiu2...
    """
    from p2p_aios.cli.node.folder import NodeFolder, write_node_folder

    wanted = NodeFolder(folder, genesis, listen, rpc_listen, tuple(peers or ()), is_validator)
    emit_fields(write_node_folder(wanted))


@app.command()
def genesis(
    out: StdoutOption = None,
) -> None:
    """Fetch the genesis of the chain from a node, so that you can run your own node.

    Compare the chain id with one that you got from somebody you trust. If the ids are equal, the
    whole genesis is equal.

    \b
    aios node genesis --rpc http://192.0.2.1:8645 --out genesis.json
    """
    chain_id, found = ask(lambda client: client.chain())
    text = schema.to_json(found)
    if out is None:
        emit_json(text)
        return
    write_file(out, json.dumps(text, indent=1).encode() + b"\n")
    emit_fields({"file": str(out), "network": found.network, "chain_id": chain_id.hex()})


@app.command()
def checkpoint(
    out: OutOption = Path("checkpoint.json"),
) -> None:
    """Save the current committee of a node that you trust.

    With this checkpoint you can check the answers of other nodes, even if your last contact with
    the chain was too long ago.

    \b
    aios node checkpoint --rpc http://192.0.2.1:8645 --out checkpoint.json
    """
    trusted = ask(lambda client: client.checkpoint())
    write_file(out, encode_checkpoint(trusted))
    emit_fields(
        {
            "file": str(out),
            "chain_id": trusted.chain_id.hex(),
            "epoch": trusted.committee.epoch,
        }
    )


@app.command()
def address(config: ConfigOption = Path("node.toml")) -> None:
    """Print the multiaddress of a node, for others who want to connect. The node need not run.

    If the result contains 0.0.0.0, replace this by the address of the machine.

    \b
    aios node address --config mynode/node.toml
    """
    # Imported here: they bring libp2p along.
    from p2p_aios.network.identity import address_of, peer_id_of
    from p2p_aios.node.config import load_config
    from p2p_aios.node.identity import load_identity

    loaded = load_config(config)
    peer = peer_id_of(load_identity(loaded).peer.secret)
    reached = address_of(loaded.network.listen, peer)
    if current().is_json:
        emit_json({"address": reached})
    else:
        say(reached)


@app.command()
def status() -> None:
    """Show the status of a node: chain, height, peers, compute gateway and work.

    \b
    aios node status
    aios node status --rpc http://127.0.0.1:8646 --json
    """
    found = ask(lambda client: client.status())
    emit(found, apart=("work", "chapters"))
    if found.work and not current().is_json:
        say()
        emit_table(found.work, None, ("kind", "due", "under_way", "done", "failed"))


@app.command()
def peers() -> None:
    """List the nodes to which the node is connected.

    \b
    aios node peers
    """
    found = ask(lambda client: client.peers())
    columns = ("peer_id", "address", "validator", "is_inbound", "height", "round_trip_ms")
    emit_table(found, Peers, columns)
