"""`aios worker`: lists and retires workers, and runs a contributor or the head of a Ray cluster."""

import os
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final, get_type_hints

import trio
import typer

from compute.cluster.environment import parse_host_port, short_folder
from p2p_aios.cli.shell.arguments import JsonOption, KeyOption, PassphraseOption, checked, unlock
from p2p_aios.cli.shell.bases import fetch_allowed
from p2p_aios.cli.shell.display import emit, emit_fields, emit_json, print_table, text_of
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.plugins import PluginGroup, new_group
from p2p_aios.cli.shell.session import ask, current, reopen_session
from p2p_aios.cli.shell.signing import Signing, submit
from p2p_aios.cli.shell.table_options import TableReading
from p2p_aios.cli.worker.options import ConsentOptions, DataOption, DataOptions, parse_data
from p2p_aios.cli.worker.rows import examine, offer_rows, withdraw_rows
from p2p_aios.crypto.keys import format_address, parse_address
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.queries import Workers, WorkerView
from p2p_aios.system.process import ONE_THREAD
from p2p_aios.system.terminal import join_lines, log_to_stderr, say, warn
from p2p_aios.types.compute import JobKind, RetireWorker, WorkerLeft
from p2p_aios.types.pretrained import AcceptedBases
from p2p_aios.types.protection import Protection
from p2p_aios.units import FIXED_ONE, Amount, format_amount, parse_amount

if TYPE_CHECKING:
    from compute.contributor.worker import WorkerConfig
    from compute.privacy.consent import Consent
    from p2p_aios.crypto.keys import KeyPair
    from p2p_aios.sdk.client import Client

app = new_group("Contribute data and computing power.", PluginGroup)

KINDS: Final = ",".join(kind.name.lower() for kind in JobKind)

JobKindsOption = Annotated[str, typer.Option(help="Kinds of job to accept, separated by commas.")]
TokenFile = Annotated[
    Path,
    typer.Option(
        "--token-file",
        envvar="AIOS_RAY_TOKEN_FILE",
        help="Token of the cluster. `aios worker head` creates it.",
    ),
]
RayFolder = Annotated[
    Path | None,
    typer.Option(
        "--ray-folder",
        help="Private folder with a short path for Ray's sockets and logs. It is deleted at the "
        "end. Default: one in /tmp.",
    ),
]
JoinAddress = Annotated[
    str,
    typer.Option(
        "--address",
        metavar="HOST:PORT",
        envvar="AIOS_RAY_ADDRESS",
        help="Address of the cluster's head.",
    ),
]
RpcOption = Annotated[
    str | None,
    typer.Option(metavar="URL", help="Node to register with. Default: $AIOS_RPC, then port 8645."),
]
RegisterOption = Annotated[
    bool, typer.Option("--register/--no-register", help="Register this contributor on the chain.")
]
ChainOption = Annotated[
    str | None,
    typer.Option(
        metavar="HEX", help="Id of the chain to sign for. Default: the chain of the node."
    ),
]
NodeIpOption = Annotated[
    str | None,
    typer.Option(
        metavar="IP", help="Address of this machine in the cluster. Default: found by itself."
    ),
]
FolderOption = Annotated[
    Path | None,
    typer.Option(
        help="Folder for committed updates. Do not delete it. Default: $AIOS_HOME/workers/ADDRESS."
    ),
]
HomeOption = Annotated[
    str | None,
    typer.Option(metavar="ADDRESS", help="Home: validator that passes work on. Default: the node."),
]
BondOption = Annotated[
    str | None,
    typer.Option(
        metavar="AIOS",
        help="Coins to lock for the place as a worker. `aios worker retire` returns them. Default: "
        "the minimum. If all places are taken, a higher bond gets one.",
    ),
]
CapacityOption = Annotated[
    int, typer.Option(min=1, max=64, help="Number of jobs at the same time.")
]
LogFile = Annotated[
    Path | None, typer.Option(help="File for the output of Ray. Default: FOLDER/ray.log.")
]


@app.command("list")
def list_all() -> None:
    """List all workers: their homes, kinds of job, bonds, and the least protection they accept.

    \b
    aios worker list
    """
    workers = ask(lambda client: client.workers())
    columns = ("address", "home", "kinds", "submitters", "held", "capacity", "speed", "bond")
    if current().is_json:
        emit(workers, Workers)
        return
    hints = get_type_hints(WorkerView, include_extras=True)
    rows = [
        [
            *(text_of(getattr(worker, column), hints[column]) for column in columns),
            protection_text(worker.protection),
        ]
        for worker in workers
    ]
    print_table((*columns, "protection"), rows)


def protection_text(least: Protection | None) -> str:
    if least is None or not least.clip:
        return "-" if least is None else "none"
    return f"clip {least.clip / FIXED_ONE:g}, noise {least.noise / FIXED_ONE:g}"


@app.command()
@spread
def retire(
    signing: Signing,
    is_drained: Annotated[
        bool, typer.Option("--drain", help="Wait until the worker has finished its work.")
    ] = False,
) -> None:
    """Retire a worker: it gets no new work, but must finish what it has.

    The bond comes back when this is done: at once, or at the end of a round. Then stop `aios worker
    join`. If you start it again, it registers again.

    \b
    aios worker retire --key alice --drain
    """
    if is_drained:
        _drain(signing)
    else:
        submit(signing, RetireWorker())


def _drain(signing: Signing) -> None:
    if signing.no_wait:
        raise typer.BadParameter("--drain and --no-wait contradict each other")
    key = signing.unlock()
    fee = signing.amount

    async def run(client: "Client") -> tuple[int, Amount]:
        # Subscribe first: an idle worker leaves in the same block.
        async with client.subscribe_events(["WorkerLeft"], format_address(key.address)) as found:
            await client.send_and_wait(key, RetireWorker(), fee=fee, timeout_s=signing.timeout_s)
            warn("retired; waiting until the worker has finished its work")
            notice = await anext(found)
        assert isinstance(notice.event, WorkerLeft)
        return notice.height, notice.event.bond

    height, bond = ask(run)
    emit_fields({"left_at": f"height {height}", "bond": text_of(bond, Amount)})


app.command()(offer_rows)
app.command()(examine)
app.command()(withdraw_rows)


@app.command()
def head(
    address: Annotated[str, typer.Option(help="host:port for the other machines; not 127.0.0.1.")],
    token_file: TokenFile,
    log_file: Annotated[Path, typer.Option(help="File for the output of Ray.")] = Path(
        "ray-head.log"
    ),
    ray_folder: RayFolder = None,
    cpus: Annotated[int, typer.Option(min=1, help="Number of processor cores for Ray.")] = 1,
    as_json: JsonOption = False,
) -> None:
    """Run the head of a Ray cluster, until you press Ctrl-C.

    Everyone who has the token can run code on all machines of the cluster. The token file is
    created if it does not exist. Copy it to the machines that should join.

    \b
    aios worker head --address 192.168.1.5:6379 --token-file ray.token
    """
    from compute.cluster.head import HeadConfig, run_head

    reopen_session(None, as_json)
    host, _ = checked(parse_host_port)(address)
    checked(_check_host)(host)
    folder = ray_folder or short_folder(token_file.absolute().parent / f"head-{address}")
    config = HeadConfig(address, token_file, folder, log_file, cpus)

    def ready(seconds: float) -> None:
        text = f"Ray head is up at {address} after {seconds:.1f} s"
        _say(text, event="ready", address=address, seconds=round(seconds, 3))

    log_to_stderr()
    trio.run(run_head, config, ready)


@app.command()
@spread
def join(
    consent: ConsentOptions,
    data: DataOption,
    use: DataOptions,
    reading: TableReading,
    address: JoinAddress,
    token_file: TokenFile,
    key: KeyOption = "default",
    rpc: RpcOption = None,
    is_registered: RegisterOption = True,
    chain_id: ChainOption = None,
    node_ip: NodeIpOption = None,
    folder: FolderOption = None,
    home: HomeOption = None,
    capacity: CapacityOption = 2,
    kinds: JobKindsOption = KINDS,
    bond: BondOption = None,
    fee_max: Annotated[str, typer.Option(help="Highest fee of one transaction, in AIOS.")] = "0.1",
    passphrase_file: PassphraseOption = None,
    ray_folder: RayFolder = None,
    log_file: LogFile = None,
    as_json: JsonOption = False,
) -> None:
    """Contribute data and computing power, until you press Ctrl-C.

    The key and the data stay in this process, outside Ray. It accepts only the kinds of job and the
    accounts that you allow. Send the account some AIOS first, for small fees and for bonds.
    Updates are public, and can reveal something about your data: see docs/concepts/privacy.md.

    \b
    aios worker join --address 192.168.1.5:6379 --token-file ray.token \\
        --data mine.csv --leave-out name --key alice --allow-submitter aios1...
    """
    # This must happen before the next line imports numpy.
    os.environ.update(ONE_THREAD)
    from compute.contributor import enrolment
    from compute.contributor.agent import Policy
    from compute.contributor.registration import WorkerOffer
    from compute.contributor.worker import WorkerConfig

    reopen_session(rpc, as_json)
    checked(parse_host_port)(address)
    named = checked(enrolment.parse_chain_id)(chain_id) if chain_id else None
    allowed, limit = checked(_parse_kinds)(kinds), checked(parse_amount)(fee_max)
    locked = None if bond is None else checked(parse_amount)(bond)
    given, validator = checked(consent.consent)(), checked(parse_address)(home) if home else None
    offer = WorkerOffer(validator, capacity, locked, bases=_open_bases(given))
    keys = unlock(key, passphrase_file)
    place = node_ip or enrolment.address_towards(address, keys.address)
    checked(_check_host)(place)
    kept = folder or enrolment.default_folder(current().home, keys.address)
    kept.mkdir(parents=True, exist_ok=True, mode=0o700)
    url = current().rpc if is_registered else None
    chain = trio.run(enrolment.settle_chain, kept, named, url, current().token)
    config = WorkerConfig(
        ray_address=address,
        node_ip=place,
        token_file=token_file,
        folder=kept,
        ray_folder=ray_folder or short_folder(kept),
        log_file=log_file or kept / "ray.log",
        data=use.origin(checked(parse_data)(data), reading),
        policy=Policy(chain, limit, allowed, given),
        source=consent.source(chain, kept),
        rpc_url=url,
        rpc_token=current().token,
        offer=offer,
    )
    _work(config, keys)


def _open_bases(consent: "Consent") -> AcceptedBases | None:
    """Before the chain is told of them. Raises as `check_trainable` and `fetch_allowed`."""
    if consent.bases.names:
        from compute.models.lora.family import check_trainable

        check_trainable(consent.device)
    return fetch_allowed(consent.bases)


def _work(config: "WorkerConfig", keys: "KeyPair") -> None:
    from compute.contributor.worker import WorkerCallbacks, run_worker

    name, chain = format_address(keys.address), config.policy.chain_id.hex()
    limit = format_amount(config.policy.fee_max)
    text = join_lines(
        f"contributor {name}",
        f"chain {chain}",
        f"folder {config.folder}",
        f"fees up to {limit} AIOS",
        f"trains for {_served(config)}",
        f"least protection {protection_text(config.policy.consent.protection)}",
    )
    _say(text, event="agent", address=name, chain_id=chain, folder=str(config.folder))

    def joined(seconds: float) -> None:
        text = f"joined {config.ray_address} as {config.node_ip} after {seconds:.1f} s"
        _say(text, event="joined", address=name, seconds=round(seconds, 3))

    def registered(bond: Amount) -> None:
        locked = format_amount(bond)
        text = join_lines(
            "registered on the chain: waiting for work",
            f"{locked} AIOS are locked; `aios worker retire` with this key returns them",
        )
        _say(text, event="registered", address=name, bond=str(bond))

    log_to_stderr()
    trio.run(run_worker, config, keys, WorkerCallbacks(joined, registered))


def _served(config: "WorkerConfig") -> str:
    """For whom the contributor trains, in words."""
    consent = config.policy.consent
    if JobKind.TRAIN not in config.policy.kinds:
        return "nobody"
    if config.source is None:
        return "everybody in the cluster"
    if consent.is_any_task:
        return "all learning tasks: any stranger can choose the model that your data trains"
    named = ", ".join(sorted(map(format_address, consent.submitters)))
    return f"this account and {named}" if named else "this account only; see --allow-submitter"


def _say(text: str, **fields: Any) -> None:
    if current().is_json:
        emit_json(fields)
    else:
        say(text)


def _check_host(host: str) -> None:
    if host in ("127.0.0.1", "localhost", "0.0.0.0"):
        raise Invalid(
            "address_unjoinable",
            f"Ray replaces {host} by another address; use the address of the machine, or 127.0.0.2 "
            "to 127.0.0.254 if all members are on this machine (Ray still listens on all network "
            "interfaces, so use a firewall)",
        )


def _parse_kinds(text: str) -> tuple[JobKind, ...]:
    names = {kind.name.lower(): kind for kind in JobKind}
    wanted = [name.strip() for name in text.split(",") if name.strip()]
    unknown = [name for name in wanted if name not in names]
    if unknown or not wanted:
        raise Invalid("kinds_malformed", f"{text!r} is not valid; choose from {', '.join(names)}")
    return tuple(sorted({names[name] for name in wanted}))


if __name__ == "__main__":
    from p2p_aios.cli.main import main

    # Run it as `aios worker`, so that options and errors are the same.
    sys.exit(main(["worker", *sys.argv[1:]]))
