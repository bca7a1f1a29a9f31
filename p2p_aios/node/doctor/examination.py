"""Runs the checks of `aios doctor`, and judges what a running node says about itself."""

import os
import time
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final, TypeVar

import trio

from p2p_aios.codec.url import parse_url
from p2p_aios.errors import AiosError, Invalid, Trait, Unavailable
from p2p_aios.network.scopes import split_address
from p2p_aios.node.config import load_config
from p2p_aios.node.diagnosis.progress import SET_CLOCK
from p2p_aios.node.doctor import machine
from p2p_aios.node.doctor.judging import check_modules, judge_work, read_metrics
from p2p_aios.node.doctor.machine import Finding as Finding
from p2p_aios.node.doctor.machine import finding_of
from p2p_aios.node.identity import load_genesis
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.credentials import ClientAccess, Signer
from p2p_aios.storage.retention import describe_period
from p2p_aios.store.formats import is_old_genesis, migration_due
from p2p_aios.system.proxies import find_proxy
from p2p_aios.types.genesis import chain_id
from p2p_aios.types.retention import Retention
from p2p_aios.types.views import NodeStatus, SeatState
from p2p_aios.units import Hash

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
_START: Final = "start a node (aios testnet up, or aios node run), or name one (--rpc, AIOS_RPC)"
_MUTE: Final = (
    "if this is your node, read its log: the process that serves clients does not work; after an"
    " upgrade, restart the node"
)
_JUDGED_HERE: Final = frozenset({"ray_down", "rounds_unscored"})
"""Problems that `judge_work` finds as well, and sooner."""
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


@dataclass(frozen=True, slots=True)
class NodeReach:
    """How the user reaches a node."""

    url: str
    token: str | None = field(repr=False)
    signer: Signer = field(repr=False)
    ca_file: Path | None
    ask: Callable[..., Any]
    """`ask(question, url, token=token)` runs a question with the user's client of that node."""

    def ask_briefly(self, question: Callable[[Client], Awaitable[T]]) -> T:
        """Ask with a short time-out: the program at this address may be no node."""

        async def look(client: Client) -> T:
            with trio.move_on_after(ANSWER_S_MAX):
                return await question(client)
            why = f"{self.url} accepts connections, but does not answer"
            raise Unavailable("node_unreachable", why, Trait.AGAIN, is_mute=True)

        answer: T = self.ask(look, self.url, token=self.token)
        return answer


def examine(
    home: Path | None, key: str | None, config: Path | None, reach: NodeReach
) -> Iterator[Finding]:
    """Run all checks. They change nothing. key: that of the user's profile."""
    yield from machine.check_packages()
    yield machine.check_disk(home or Path.cwd())
    yield machine.check_files()
    yield from machine.check_clock()
    yield machine.check_compiler()
    yield machine.check_sandbox()
    if home is None:
        yield Finding("keys", "fault", "you have no home folder", "set AIOS_HOME to a folder")
    else:
        yield from machine.check_keys(home / "keys", key)
    yield from machine.check_leftovers()
    if config is None:
        yield from _check_here(reach)
    else:
        yield from _check_config(config, reach)


def _check_here(reach: NodeReach) -> Iterator[Finding]:
    """Check the node and the cluster that other commands use, or else the ports for a new node."""
    if is_old_genesis(_TESTNET / "genesis.json"):
        yield _migration_due(_TESTNET)
    head, token = os.environ.get("AIOS_RAY_ADDRESS"), os.environ.get("AIOS_RAY_TOKEN_FILE")
    if head is not None:
        yield from machine.check_ray_head(head, None if token is None else Path(token))
    place = reach.url
    try:
        yield from _check_node(reach, None)
    except AiosError as fault:
        told = fault.message if place in fault.message else f"{place}: {fault.message}"
        yield Finding("node", "warning", told, _MUTE if fault.details.get("is_mute") else _START)
        yield machine.check_port("rpc", "127.0.0.1", RPC_PORT)
        yield machine.check_port("network", "0.0.0.0", NETWORK_PORT)


def _check_config(file: Path, reach: NodeReach) -> Iterator[Finding]:
    """Check a node by its configuration: its status, or if it does not run, what it needs."""
    # Imported here: it brings libp2p along.
    from p2p_aios.node.doctor.peers import check_announced, check_peers
    from p2p_aios.node.serving.settings import rpc_config_of
    from p2p_aios.rpc.http.listening import check_exposure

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
    yield machine.check_disk(config.node.data)
    for key in (config.node.peer_key, config.node.validator_key):
        if key is not None and not key.is_file():
            yield Finding("keys", "fault", f"{key} is missing", "restore it, or aios node init")
    yield from check_modules(config)
    try:
        check_exposure(rpc_config_of(config))
    except Invalid as fault:
        yield Finding("rpc", "fault", *fault.message.split("; ", 1))
    if config.rpc.tls_certificate is not None:
        yield machine.check_certificate(config.rpc.tls_certificate, config.rpc.tls_key)
    if (section := config.compute) is not None and section.ray_address is not None:
        yield from machine.check_ray_head(section.ray_address, section.ray_token_file)
    host, port = config.rpc.address
    try:
        yield from _check_node(
            replace(reach, url=config.rpc.local_url, token=config.rpc.token), chain
        )
    except AiosError as fault:
        if fault.details.get("is_mute"):
            yield Finding("node", "warning", fault.message, _MUTE)
        yield machine.check_port("rpc", host, port)
        if listen := split_address(config.network.listen):
            yield machine.check_port("network", listen.host, listen.port)
        yield from check_peers(config, chain)


def _migration_due(place: Path) -> Finding:
    detail, _, remedy = migration_due(place).message.rpartition("; ")
    return Finding("migration", "fault", detail, remedy)


def _check_node(reach: NodeReach, chain: Hash | None) -> Iterator[Finding]:
    """Check a running node. Raises as the client if the node does not answer."""
    place = reach.url
    find_proxy(parse_url(place))  # If either is malformed, no node is asked.
    try:
        status, now_s = reach.ask_briefly(Client.status), time.time()
    except Invalid as fault:
        yield Finding("node", "warning", f"you cannot read {place}", fault.message)
        return
    if chain not in (None, status.chain_id):
        detail = f"{place} follows chain {status.chain_id.hex()}, not that of this genesis"
        remedy = "if this is the node, restart it; otherwise choose another rpc port in node.toml"
        yield Finding("genesis", "fault", detail, remedy)
    age_s, is_growing = now_s - status.timestamp_ms / 1000, False
    if age_s > CLOCK_BEHIND_S_MAX and not status.is_syncing:
        time.sleep(SECOND_LOOK_S)
        again = reach.ask_briefly(Client.status)
        is_growing = again.height > status.height and not again.is_syncing
    access = ClientAccess(reach.signer, ca_file=reach.ca_file)
    metrics = trio.run(read_metrics, place, reach.token, access) if status.work else ""
    yield from judge(status, place, now_s, is_growing=is_growing, metrics=metrics)
    yield judge_store(reach.ask_briefly(lambda client: client.blobs.retention()))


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


def judge(
    status: NodeStatus, place: str, now_s: float, *, is_growing: bool = False, metrics: str = ""
) -> Iterator[Finding]:
    """Judge the status of a node, and this machine's clock.

    is_growing: whether a second request showed a new block, and the node is not catching up.
    """
    problems = {each.code: each for each in status.problems}
    yield from (finding_of(each) for code, each in problems.items() if code not in _JUDGED_HERE)
    # A node needs some seconds to be sure of a problem.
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
