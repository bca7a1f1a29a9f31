"""`aios worker`: lists and retires workers, and runs a contributor or machine of a Ray cluster."""

import os
import sys
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Annotated

import trio
import typer

from compute.cluster.environment import (
    AUTO_ADDRESS,
    address_here,
    check_host,
    parse_host_port,
    short_folder,
)
from compute.contributor.offering import CPUS_MAX
from p2p_aios.cli.shell.arguments import JsonOption, checked
from p2p_aios.cli.shell.display import emit_fields, text_of
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.plugins import PluginGroup, new_group
from p2p_aios.cli.shell.session import ask
from p2p_aios.cli.shell.signing import Signing, submit
from p2p_aios.cli.worker.app import show_app
from p2p_aios.cli.worker.approvals import allow, approve, reject, requests, rules, withdraw
from p2p_aios.cli.worker.budget import budget
from p2p_aios.cli.worker.invited import has_role, is_from_environment
from p2p_aios.cli.worker.joining import join, print_event
from p2p_aios.cli.worker.listing import list_all
from p2p_aios.cli.worker.log import OptionalPort, log, page
from p2p_aios.cli.worker.ray_options import DashboardOption, NodeIpOption, RayFolder
from p2p_aios.cli.worker.rows import examine, offer_rows, withdraw_rows
from p2p_aios.cli.worker.service import service
from p2p_aios.cli.worker.status import status
from p2p_aios.cli.worker.studies import SiteFolder
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid, Trait
from p2p_aios.sdk.client import Client
from p2p_aios.system.cores import count_cores
from p2p_aios.system.support import require_linux
from p2p_aios.system.terminal import log_to_stderr, warn
from p2p_aios.types.compute import RetireWorker, WorkerLeft
from p2p_aios.units import Amount

TokenFileOption = Annotated[
    Path, typer.Option("--token-file", envvar="AIOS_RAY_TOKEN_FILE", help="Token of the cluster.")
]

app = new_group("Contribute data and computing power.", PluginGroup)


app.command("list")(list_all)


@app.command()
@spread
def retire(
    context: typer.Context,
    signing: Signing,
    is_drained: Annotated[
        bool, typer.Option("--drain", help="Wait until the worker has finished its work.")
    ] = False,
) -> None:
    """Retire a worker: it gets no new work, but must finish what it has.

    The bond comes back when this is done: at once, at the end of a round, or when its confidential
    parts are paid. Then stop `aios worker join`. If you start it again, it registers again.

    \b
    aios worker retire --key alice --drain
    """
    if is_drained and signing.no_wait:
        raise typer.BadParameter("--drain and --no-wait contradict each other")
    signing = _choose_worker(signing, is_from_environment(context, "key"))
    if is_drained:
        _drain(signing)
    else:
        submit(signing, RetireWorker())


def _choose_worker(signing: Signing, is_key_implied: bool) -> Signing:
    """Find the key to retire. Raises Invalid(`not_a_worker`), for which the chain takes a fee."""
    from p2p_aios.sdk.invitation import WORKER_ROLE

    address = signing.unlock().address
    workers = {worker.address for worker in ask(lambda client: client.workers())}
    if address not in workers and is_key_implied and has_role(WORKER_ROLE):
        signing = replace(signing, key=SiteFolder(signing.key).or_default().key)
        if (address := signing.address) in workers:
            warn(f"$AIOS_KEY is no worker; retiring the invited one, {format_address(address)}")
    if address not in workers:
        why = f"{format_address(address)} is no worker, or has retired; nothing was sent"
        raise Invalid("not_a_worker", f"{why}. Name the worker's key with --key", Trait.ABSENT)
    return signing


def _drain(signing: Signing) -> None:
    key = signing.unlock()
    fee = signing.amount

    async def run(client: Client) -> tuple[int, Amount]:
        # Subscribe first: an idle worker leaves in the same block.
        async with client.subscribe_events(["WorkerLeft"], format_address(key.address)) as found:
            await client.send_and_wait(key, RetireWorker(), fee=fee, timeout_s=signing.timeout_s)
            warn("retired; waiting until the worker has finished its work")
            notice = await anext(found)
        assert isinstance(notice.event, WorkerLeft)
        return notice.height, notice.event.bond

    height, bond = ask(run)
    emit_fields({"left_at": f"height {height}", "bond": text_of(bond, Amount)})


app.command(cls=OptionalPort)(join)
app.command()(status)
app.command()(service)
app.command("app")(show_app)
app.command()(budget)
app.command()(requests)
app.command()(approve)
app.command()(reject)
app.command()(withdraw)
app.command()(allow)
app.command()(rules)
app.command()(log)
app.command()(page)
app.command()(offer_rows)
app.command()(examine)
app.command()(withdraw_rows)


@app.command()
def head(
    address: Annotated[str, typer.Option(help="host:port for the other machines; not 127.0.0.1.")],
    token_file: TokenFileOption,
    log_file: Annotated[Path, typer.Option(help="File for the output of Ray.")] = Path(
        "ray-head.log"
    ),
    ray_folder: RayFolder = None,
    cpus: Annotated[int, typer.Option(min=1, help="Number of processor cores for Ray.")] = 1,
    has_dashboard: DashboardOption = False,
    _json: JsonOption = False,
) -> None:
    """Run the head of a Ray cluster, until you press Ctrl-C.

    Everyone who has the token can run code on all machines of the cluster. The token file is
    created if it does not exist. Copy it to the machines that should join.

    \b
    aios worker head --address 192.168.1.5:6379 --token-file ray.token
    """
    from compute.cluster import api as cluster

    host, _ = checked(parse_host_port)(address)
    checked(check_host)(host)
    dashboard_port = cluster.choose_dashboard_port() if has_dashboard else None
    folder = ray_folder or short_folder(token_file.absolute().parent / f"head-{address}")
    config = cluster.HeadConfig(address, token_file, folder, log_file, cpus, dashboard_port)

    def ready(running: cluster.HeadConfig, seconds: float) -> None:
        print_event(cluster.describe_head(running, seconds, "ready", "this machine's --address"))

    log_to_stderr()
    trio.run(cluster.run_until_signalled, partial(cluster.serve_head, config, ready))


@app.command()
def attach(
    address: Annotated[str, typer.Argument(metavar="HOST:PORT", help="The head of your cluster.")],
    token_file: TokenFileOption,
    cpus: Annotated[
        int | None, typer.Option(min=1, max=CPUS_MAX, help="Cores to offer. Default: all.")
    ] = None,
    node_ip: NodeIpOption = None,
    log_file: Annotated[Path, typer.Option(help="File for the output of Ray.")] = Path("ray.log"),
    ray_folder: RayFolder = None,
    _json: JsonOption = False,
) -> None:
    """Add this machine to your own Ray cluster, until you press Ctrl-C.

    `aios worker join` and `aios worker head` print this command. It needs no key, works while jobs
    run, and joins again after a restart of the head. The head can run code on this machine, and
    trusts its results.

    \b
    aios worker attach 192.168.1.5:6379 --token-file ray.token
    """
    from compute.cluster.api import RayletConfig, run_attached

    require_linux("a Ray cluster")
    host, _ = checked(parse_host_port)(address)
    checked(check_host)(host)
    node_ip = None if node_ip == AUTO_ADDRESS else node_ip
    place, cores = node_ip or address_here(address), cpus or count_cores()
    checked(check_host)(place)
    # With a shared folder, a second command would end the Ray of the first.
    folder = ray_folder or short_folder(Path(f"attached-{os.getpid()}"))
    log_to_stderr()
    config = RayletConfig(folder, place, token_file, log_file, cores)
    trio.run(partial(run_attached, config, address, print_event, may_move=not node_ip))


if __name__ == "__main__":
    from p2p_aios.cli.main import main

    # Run it as `aios worker`, so that options and errors are the same.
    sys.exit(main(["worker", *sys.argv[1:]]))
