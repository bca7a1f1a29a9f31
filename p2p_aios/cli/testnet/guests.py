"""A testnet and other machines: `aios testnet invite`, and `--host` of `aios testnet up`."""

import shlex
from pathlib import Path
from typing import Annotated
from urllib.parse import urlsplit

import typer

from p2p_aios.cli.node.certificate import parse_name
from p2p_aios.cli.shell.arguments import JsonOption, OutOption
from p2p_aios.cli.shell.display import emit_either
from p2p_aios.cli.testnet.processes import Folder
from p2p_aios.codec.url import is_loopback
from p2p_aios.system.terminal import warn
from p2p_aios.units import format_amount
from testnet.folder.layout import DEFAULT_ROOT, layout_at, read_plan

HostOption = Annotated[
    str | None,
    typer.Option(
        metavar="ADDRESS",
        parser=parse_name,
        help="Open the RPC to other machines, with TLS, at this address or name of this machine. "
        "It stays open at later starts; 127.0.0.1 closes it.",
    ),
]


def warn_of_opening(url: str, certificate: Path) -> None:
    warn(f"other machines can reach {url}: the RPC and the explorer, but not Ray")
    warn("they can read the chain and all jobs; to send, they need an invitation or the token")
    warn(f"its certificate is {certificate}")


def invite(out: OutOption, root: Folder = DEFAULT_ROOT, _json: JsonOption = False) -> None:
    """Write a file with which a worker joins the running testnet. It works once.

    It has the node's address and certificate, and 50 AIOS for the bond and fees. The guest can also
    order jobs with them, or bond several workers. For a worker on another machine, start the
    testnet with --host.

    \b
    aios testnet invite -o box.invite
    """
    import trio

    from compute.contributor.offering import BATCH_OWNERS, batch_options
    from testnet.api import INVITATION_COINS, invite_worker

    layout = layout_at(root)
    url, plan = trio.run(invite_worker, layout, out).nodes[0].url, read_plan(layout)
    models = () if plan.batches == BATCH_OWNERS else batch_options(plan.batches)
    command = shlex.join(["aios", "worker", "join", "--invite", out.name, *models])
    emit_either(
        {"file": str(out), "rpc": url, "command": command},
        f"{out} lets a worker join {url}. Beside that file, run:",
        f"  {command}",
    )
    warn(
        f"its first user gets {format_amount(INVITATION_COINS)} AIOS, and may also order jobs with "
        "them, or bond several workers that can get both seats of a training"
    )
    if is_loopback(urlsplit(url).hostname or ""):
        warn("it works only on this machine; for others, start the testnet with --host ADDRESS")
