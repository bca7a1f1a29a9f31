"""`aios node`: runs a node and shows its status."""

import json
from dataclasses import replace
from pathlib import Path
from typing import Annotated

import typer

from p2p_aios.cli.node.backup import backup, restore, resume
from p2p_aios.cli.node.certificate import certificate
from p2p_aios.cli.node.creating import claim, init
from p2p_aios.cli.node.service import service
from p2p_aios.cli.shell.arguments import ConfigOption, OutOption, StdoutOption
from p2p_aios.cli.shell.display import emit, emit_either, emit_fields, emit_json, emit_table
from p2p_aios.cli.shell.files import write_file
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.progress import open_progress
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.codec import schema
from p2p_aios.sdk.checkpoint import encode_checkpoint
from p2p_aios.system.terminal import say
from p2p_aios.types.views import Peers

app = new_group("Run a node, and show its status.")


@app.command()
def run(config: ConfigOption = Path("node.toml")) -> None:
    """Run a node until you stop it with Ctrl-C or SIGTERM.

    \b
    aios node init mynode --genesis genesis.json
    aios node run --config mynode/node.toml
    """
    # Imported here: the node brings libp2p along.
    from compute.engines import list_engines
    from p2p_aios.node.run import run_node

    run_node(config, engines=list_engines())


app.command()(init)
app.command()(claim)
app.command()(certificate)


@app.command()
def genesis(
    out: StdoutOption = None,
) -> None:
    """Fetch the genesis of the chain from a node, so that you can run your own node.

    Compare the chain id with one that you got from somebody you trust. If the ids are equal, the
    whole genesis is equal.

    \b
    aios node genesis --rpc https://192.0.2.1:8645 --out genesis.json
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
    the chain was too long ago. A new node can begin with it, and skip all earlier blocks.

    \b
    aios node checkpoint --rpc https://192.0.2.1:8645 --out checkpoint.json
    """
    trusted = ask(lambda client: client.checkpoint())
    is_member = current().saved.chain == trusted.chain_id.hex()
    write_file(out, encode_checkpoint(replace(trusted, is_lasting=is_member)))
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

    It is `network.announce`, or else `network.listen`. If the result contains 0.0.0.0, set
    `network.announce` to the address at which others reach the machine.

    \b
    aios node address --config mynode/node.toml
    """
    from p2p_aios.node.api import read_address

    reached = read_address(config)
    emit_either({"address": reached}, reached)


@app.command()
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
    from p2p_aios.node.run import fetch_snapshot

    with open_progress("snapshot") as show:
        joined = fetch_snapshot(config, checkpoint, lambda percent: show(percent / 100))
    earlier = None if joined.earlier is None else str(joined.earlier)
    emit_fields({"height": joined.height, "records": joined.records, "earlier_blocks": earlier})


@app.command()
def status() -> None:
    """Show the status of a node: its problems, chain, height, peers, compute gateway and work.

    \b
    aios node status
    aios node status --rpc http://127.0.0.1:8646 --json
    """
    found = ask(lambda client: client.status())
    if not current().is_json:
        for problem in found.problems:
            title = "PROBLEM" if problem.is_fatal else "warning"
            say(
                f"{title} {problem.code}: {problem.message}",
                colour="red" if problem.is_fatal else None,
            )
            say(f"  → {problem.remedy}", "")
    emit(found, apart=("work", "chapters", "problems"))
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


app.command()(service)
app.command()(backup)
app.command()(restore)
app.command()(resume)
