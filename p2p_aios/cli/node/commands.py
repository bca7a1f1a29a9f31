"""`aios node`: runs a node and shows its status."""

import json
from dataclasses import replace
from pathlib import Path

from p2p_aios.cli.node.backup import backup, restore, resume
from p2p_aios.cli.node.certificate import certificate
from p2p_aios.cli.node.creating import claim, init
from p2p_aios.cli.node.service import service
from p2p_aios.cli.node.snapshot import snapshot
from p2p_aios.cli.node.status import peers, status
from p2p_aios.cli.shell.arguments import ConfigOption, OutOption, StdoutOption
from p2p_aios.cli.shell.display import emit_fields, emit_json
from p2p_aios.cli.shell.files import write_file
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.codec import schema
from p2p_aios.sdk.checkpoint import encode_checkpoint
from p2p_aios.system.terminal import say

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
    the chain was too long ago. A new node can begin with it, and skip all earlier blocks.

    \b
    aios node checkpoint --rpc http://192.0.2.1:8645 --out checkpoint.json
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
    # Imported here: they bring libp2p along.
    from p2p_aios.network.identity import address_of, announced_address, peer_id_of
    from p2p_aios.node.config import load_config
    from p2p_aios.node.identity import load_identity

    loaded = load_config(config)
    peer = peer_id_of(load_identity(loaded).peer.secret)
    listen, announce = loaded.network.listen, loaded.network.announce
    reached = address_of(listen, peer) if announce is None else announced_address(announce, peer)
    if current().is_json:
        emit_json({"address": reached})
    else:
        say(reached)


app.command()(snapshot)
app.command()(status)
app.command()(peers)
app.command()(service)
app.command()(backup)
app.command()(restore)
app.command()(resume)
