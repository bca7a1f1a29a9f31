"""`aios doctor`: finds problems of this machine and of a node, and says how to solve them."""

import os
import re
import shutil
import sys
import textwrap
import time
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final, TypeVar

import typer

from p2p_aios.cli.doctor import diagnosis
from p2p_aios.cli.doctor.diagnosis import Finding, finding_of
from p2p_aios.cli.doctor.judging import check_modules, judge_work, read_metrics
from p2p_aios.cli.shell.display import emit_json
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.codec.url import format_url, parse_url
from p2p_aios.errors import AiosError, Invalid, Trait, Unavailable
from p2p_aios.node.diagnosis.progress import SET_CLOCK
from p2p_aios.storage.retention import describe_period
from p2p_aios.store.formats import is_old_genesis, migration_due
from p2p_aios.system.proxies import find_proxy
from p2p_aios.system.terminal import escape, say
from p2p_aios.types.retention import Retention
from p2p_aios.types.views import NodeStatus, SeatState
from p2p_aios.units import Hash

if TYPE_CHECKING:
    from p2p_aios.sdk.client import Client

TIP_AGE_S_MAX: Final = 30.0
"""If the latest block is older, the chain has stopped or the node is behind."""
CLOCK_AHEAD_S_MAX: Final = 1.0
"""Largest accepted time by which the latest block is ahead of this machine's clock."""
CLOCK_BEHIND_S_MAX: Final = 5.0
"""If new blocks look older than this, this machine's clock is wrong."""
SECOND_LOOK_S: Final = 1.5
"""Time in which a working chain gets another block."""
ANSWER_S_MAX: Final = 5.0
FULL_PERCENT: Final = 80
"""From this share of the blob quota on, the operator is warned that models may soon give way."""
RPC_PORT: Final = 8645
NETWORK_PORT: Final = 9645
"""Default port for other nodes, as in `aios node init`."""
_TESTNET: Final = Path(".testnet")
"""Default folder of `aios testnet`."""
_TCP: Final = re.compile(r"/(?:ip[46]|dns[46]?)/([^/]+)/tcp/([0-9]{1,5})(?:/|$)")
_START: Final = "start a node (aios testnet up, or aios node run), or name one (--rpc, AIOS_RPC)"
_MUTE: Final = (
    "if this is your node, read its log: the process that serves clients does not work; after an"
    " upgrade, restart the node"
)
_JUDGED_HERE: Final = frozenset({"ray_down", "rounds_unscored"})
"""Problems that `judge_work` finds as well, also in nodes of earlier releases."""
_SILENT: Final = {
    SeatState.LISTENING: (
        "warning",
        "the validator does not vote yet: its journal does not contain its earlier votes",
        "wait: it votes again soon after it has heard the others; if there are no new blocks,"
        " start all other validators, and then see `aios node resume --help`",
    ),
    SeatState.SILENCED: (
        "fault",
        "the validator does not vote until the next epoch: another node votes with its key",
        "stop the other node that uses this key",
    ),
}
"""Reasons why a validator does not vote, and what to do."""

T = TypeVar("T")

app = typer.Typer(add_completion=False)


@app.command()
def doctor(
    config: Annotated[
        Path | None,
        typer.Option("--config", "-c", help="Configuration file of the node to check."),
    ] = None,
) -> None:
    """Find problems, and say how to solve them.

    This command checks packages, disk space, open files, clock, compiler, sandbox, keys, left-over
    Ray processes, the head of the Ray cluster, and the node: the problems that it reports, its
    space for models, and whether it can judge rounds. If no node runs, it checks the ports that a
    node needs. With --config, it then connects to the peers, and compares their peer ids and
    chains. It returns status 1 if something does not work.

    \b
    aios doctor
    aios doctor --config mynode/node.toml
    """
    findings = list(examine(config))
    if current().is_json:
        emit_json([asdict(finding) for finding in findings])
    else:
        _print(findings)
    faults = sum(finding.state == "fault" for finding in findings)
    if faults:
        raise typer.Exit(1)


def examine(config: Path | None) -> Iterator[Finding]:
    """Run all checks. They change nothing."""
    yield from diagnosis.check_packages()
    yield diagnosis.check_disk(current().folder or Path.cwd())
    yield diagnosis.check_files()
    yield from diagnosis.check_clock()
    yield diagnosis.check_compiler()
    yield diagnosis.check_sandbox()
    if current().folder is None:
        yield Finding("keys", "fault", "you have no home folder", "set AIOS_HOME to a folder")
    else:
        yield from diagnosis.check_keys(current().keys, current().key)
    yield from diagnosis.check_leftovers()
    if config is None:
        yield from _check_here()
    else:
        yield from _check_config(config)


def _check_here() -> Iterator[Finding]:
    """Check the node and the cluster that other commands use, or else the ports for a new node."""
    if is_old_genesis(_TESTNET / "genesis.json"):
        yield _migration_due(_TESTNET)
    head, token = os.environ.get("AIOS_RAY_ADDRESS"), os.environ.get("AIOS_RAY_TOKEN_FILE")
    if head is not None:
        yield from diagnosis.check_ray_head(head, None if token is None else Path(token))
    place = current().rpc
    try:
        yield from _check_node(place, None, current().token)
    except AiosError as fault:
        told = fault.message if place in fault.message else f"{place}: {fault.message}"
        yield Finding("node", "warning", told, _MUTE if fault.details.get("is_mute") else _START)
        yield diagnosis.check_port("rpc", "127.0.0.1", RPC_PORT)
        yield diagnosis.check_port("network", "0.0.0.0", NETWORK_PORT)


def _check_config(file: Path) -> Iterator[Finding]:
    """Check a node by its configuration: its status, or if it does not run, what it needs."""
    # Imported here: they bring libp2p along.
    from p2p_aios.cli.doctor.peers import check_announced, check_peers
    from p2p_aios.node.config import load_config
    from p2p_aios.node.identity import load_genesis
    from p2p_aios.types.genesis import chain_id

    try:
        config = load_config(file)
    except AiosError as fault:
        yield Finding("configuration", "fault", fault.message, f"edit {file}")
        return
    yield Finding("configuration", "ok", str(file))
    chain = None
    if is_old_genesis(config.node.genesis):
        yield _migration_due(config.node.genesis)
    else:
        try:
            chain = chain_id(load_genesis(config.node.genesis))
            yield Finding("genesis", "ok", f"chain {chain.hex()}")
        except AiosError as fault:
            yield Finding("genesis", "fault", fault.message, "get the genesis.json of the network")
    yield from check_announced(config)
    yield diagnosis.check_disk(config.node.data)
    for key in (config.node.peer_key, config.node.validator_key):
        if key is not None and not key.is_file():
            yield Finding("keys", "fault", f"{key} is missing", "restore it, or aios node init")
    yield from check_modules(config)
    if config.rpc.tls_certificate is not None:
        yield diagnosis.check_certificate(config.rpc.tls_certificate, config.rpc.tls_key)
    if (section := config.compute) is not None and section.ray_address is not None:
        yield from diagnosis.check_ray_head(section.ray_address, section.ray_token_file)
    host, port = config.rpc.address
    try:
        yield from _check_node(format_url(host, port), chain, config.rpc.token)
    except AiosError as fault:
        if fault.details.get("is_mute"):
            yield Finding("node", "warning", fault.message, _MUTE)
        yield diagnosis.check_port("rpc", host, port)
        if listen := _TCP.match(config.network.listen):
            yield diagnosis.check_port("network", listen[1], int(listen[2]))
        yield from check_peers(config, chain)


def _migration_due(place: Path) -> Finding:
    detail, _, remedy = migration_due(place).message.rpartition("; ")
    return Finding("migration", "fault", detail, remedy)


def _check_node(place: str, chain_id: Hash | None, token: str | None) -> Iterator[Finding]:
    """Check a running node. Raises as the client if the node does not answer."""
    find_proxy(parse_url(place))  # If either is malformed, no node is asked.
    try:
        status, now_s = _status(place, token), time.time()
    except Invalid as fault:
        yield Finding("node", "warning", f"you cannot read {place}", fault.message)
        return
    if chain_id not in (None, status.chain_id):
        detail = f"{place} follows chain {status.chain_id.hex()}, not that of this genesis"
        remedy = "if this is the node, restart it; otherwise choose another rpc port in node.toml"
        yield Finding("genesis", "fault", detail, remedy)
    age_s, is_growing = now_s - status.timestamp_ms / 1000, False
    if age_s > CLOCK_BEHIND_S_MAX and not status.is_syncing:
        time.sleep(SECOND_LOOK_S)
        again = _status(place, token)
        is_growing = again.height > status.height and not again.is_syncing
    metrics = read_metrics(place, current().ca_file, token) if status.work else ""
    yield from judge(status, place, now_s, is_growing=is_growing, metrics=metrics)
    try:
        yield judge_store(_ask_briefly(place, token, lambda client: client.blobs.retention()))
    except Invalid:  # it has just told its status, but does not know this method
        detail = "the node deletes a model within an hour after its task"
        yield Finding("models", "warning", detail, "upgrade the node, and start it again")


def judge_store(retention: Retention) -> Finding:
    """Judge whether a node has the space to keep models and rounds for as long as it says."""
    percent = 100 * retention.held_bytes // retention.quota_bytes
    detail = (
        f"the node keeps models {describe_period(retention.models_ms)}, and rounds "
        f"{describe_period(retention.rounds_ms)}; {percent} % of its space for blobs is used"
    )
    if percent < FULL_PERCENT:
        return Finding("models", "ok", detail)
    detail += "; at 100 %, the oldest rounds are deleted early, and then the oldest models"
    remedy = "raise store.blob_quota_bytes in its configuration, or lower store.keep_rounds_days"
    return Finding("models", "warning", detail, remedy)


def _status(place: str, token: str | None) -> NodeStatus:
    return _ask_briefly(place, token, lambda client: client.status())


def _ask_briefly(place: str, token: str | None, question: Callable[["Client"], Awaitable[T]]) -> T:
    """Ask with a short time-out: the program at this address may be no node."""
    import trio

    async def look(client: "Client") -> T:
        with trio.move_on_after(ANSWER_S_MAX):
            return await question(client)
        why = f"{place} accepts connections, but does not answer"
        raise Unavailable("node_unreachable", why, Trait.AGAIN, is_mute=True)

    return ask(look, place, token=token)


def judge(
    status: NodeStatus, place: str, now_s: float, *, is_growing: bool = False, metrics: str = ""
) -> Iterator[Finding]:
    """Judge the status of a node, and this machine's clock.

    is_growing: whether a second request showed a new block, and the node is not catching up.
    """
    problems = {each.code: each for each in status.problems}
    yield from (finding_of(each) for code, each in problems.items() if code not in _JUDGED_HERE)
    # A node needs some seconds to be sure of a problem, and those of earlier releases name none.
    if "clock_wrong" not in problems and not any(each.is_fatal for each in status.problems):
        yield _judge_tip(status, place, now_s, is_growing)
        is_enough = status.seat is SeatState.VOTING and status.height > 0
        is_fresh = now_s - status.timestamp_ms / 1000 < CLOCK_BEHIND_S_MAX
        if status.peers == 0 and not (is_enough and is_fresh):
            remedy = "add nodes to network.peers in node.toml, and open its port in the firewall"
            yield Finding("node", "warning", "the node has no peers", remedy)
    if status.seat in _SILENT:
        yield Finding("seat", *_SILENT[status.seat])
    yield from judge_work(status, metrics)


def _judge_tip(status: NodeStatus, place: str, now_s: float, is_growing: bool) -> Finding:
    age_s = now_s - status.timestamp_ms / 1000
    told = f"{place}: height {status.height}, peers {status.peers}, version {status.version}"
    if age_s < -CLOCK_AHEAD_S_MAX:
        detail = f"{told}; its last block is {-age_s:.1f} s ahead of this machine's clock"
        return Finding("clock", "fault", detail, SET_CLOCK)
    if status.clock_behind_ms > 1000 * CLOCK_AHEAD_S_MAX:
        behind_s = status.clock_behind_ms / 1000
        detail = f"{told}; its last block is {behind_s:.1f} s ahead of the node's own clock"
        return Finding("clock", "fault", detail, SET_CLOCK)
    if age_s > CLOCK_BEHIND_S_MAX and is_growing:
        detail = f"{told}; new blocks look {age_s:.0f} s old: this machine's clock is ahead"
        return Finding("clock", "fault", detail, SET_CLOCK)
    if age_s > TIP_AGE_S_MAX and status.height > 0:
        remedy = "see `aios node status`: is it catching up? if not, check its log and the clock"
        return Finding("node", "warning", f"{told}; its last block is {age_s:.0f} s old", remedy)
    return Finding("node", "ok", told)


def _print(findings: list[Finding]) -> None:
    width = max(len(finding.subject) for finding in findings)
    columns = shutil.get_terminal_size().columns if sys.stdout.isatty() else sys.maxsize
    for finding in findings:
        head = f"{finding.state:<8} {finding.subject:<{width}}  "
        _print_below(head, finding.detail, columns)
        if finding.remedy:
            _print_below(" " * len(head), f"→ {finding.remedy}", columns)


def _print_below(head: str, text: str, columns: int) -> None:
    """Print text, wrapped to the terminal. Long words such as paths stay whole."""
    inside = max(20, columns - len(head))
    lines = textwrap.wrap(escape(text), inside, break_long_words=False, break_on_hyphens=False)
    say(head + "".join(lines[:1]), *(" " * len(head) + line for line in lines[1:]))
