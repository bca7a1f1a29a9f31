"""Nodes on the hosts of a testbed, and waiting for what their chain does."""

import os
import secrets
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

import tomlkit

from p2p_aios.errors import Invalid
from p2p_aios.ledger.registry.records import VALIDATORS
from p2p_aios.node.identity import load_genesis
from p2p_aios.params import Params
from p2p_aios.sdk import Client
from p2p_aios.system.children import PYTHON, child_environment
from p2p_aios.types.genesis import Genesis
from p2p_aios.types.views import NodeStatus, SeatState
from p2p_aios.units import Address, Amount
from testnet.ensemble.roster import AIOS
from testnet.folder.creation import Wish, create
from testnet.folder.layout import Layout, Plan, layout_at, read_plan
from testnet.lab.qa.certificates import CertificateAuthority
from testnet.lab.qa.logs import LoggedBlock, read_blocks
from testnet.lab.qa.testbed import HostProcess, Testbed

RPC_PORT: Final = 8645
PROGRESS_BLOCKS: Final = 4
"""A chain that makes so many new blocks final goes on."""
NO_EVIDENCE: Final = "no validator signs twice"
CREATING: Final = """
import ast, pathlib, sys
from testnet.folder.creation import Wish, create
from testnet.folder.layout import layout_at
create(layout_at(pathlib.Path(sys.argv[1])), Wish(**ast.literal_eval(sys.stdin.read())))
"""
"""A program for an earlier release."""


@dataclass(frozen=True, slots=True)
class HostedNode:
    process: HostProcess
    config: Path
    client: Client | None = None
    """None if the trial cannot reach it."""

    @property
    def name(self) -> str:
        return self.process.host.name

    def blocks(self) -> list[LoggedBlock]:
        return read_blocks(self.process.output())

    def configure(self, section: str, **values: Any) -> None:
        """For its next start."""
        config = tomlkit.parse(self.config.read_text())
        config.setdefault(section, {}).update(values)
        self.config.write_text(tomlkit.dumps(config))

    async def status(self) -> NodeStatus:
        assert self.client is not None
        return await self.client.status()


@dataclass(frozen=True, slots=True)
class Fleet:
    """The validators of a chain."""

    nodes: list[HostedNode]
    genesis: Genesis
    urls: list[str]
    token: str = field(repr=False)
    authority: CertificateAuthority
    """It has certified the nodes. All programs of the trial trust its file."""


def make_fleet(
    testbed: Testbed,
    size: int,
    funds: tuple[tuple[Address, Amount], ...],
    preset: str,
    release: Path | None,
    params: Params | None = None,
) -> Fleet:
    """The nodes of a testnet, each moved to a host of its own. They are not started yet.

    release: makes and runs them in place of this program. params: replace those of the preset.
    """
    layout = layout_at(testbed.work / "net")
    wish: dict[str, Any] = {
        "nodes": size,
        "workers": 0,
        "preset": preset,
        "has_ray": False,
        "funds": funds,
    }
    if params is not None:
        wish["params"] = params
    plan = _create_with(release, layout, wish) if release else create(layout, Wish(**wish))
    hosts = [testbed.topology.add_host(node.name) for node in plan.nodes]
    urls = [f"https://{host.control_ip}:{RPC_PORT}" for host in hosts]
    authority = CertificateAuthority(testbed.work / "authority.pem")
    os.environ["AIOS_CA_FILE"] = str(authority.file)
    token, nodes = secrets.token_hex(16), []
    for host, url in zip(hosts, urls, strict=True):
        config = layout.node(host.name) / "config.toml"
        text = config.read_text()
        for planned, other in zip(plan.nodes, hosts, strict=True):
            port = f"/tcp/{planned.p2p_port}"
            text = text.replace(f"127.0.0.1{port}", f"{other.ip}{port}")
        config.write_text(text)
        words = (*AIOS, "node", "run", "--config", str(config))
        process = HostProcess(host, words, config.parent, testbed.log_of(host.name))
        process.release = release
        node = HostedNode(process, config, Client(url, token, tries=1))
        authority.issue(config.with_name("tls.pem"), str(host.control_ip), host.ip)
        listen = url.removeprefix("https://")
        node.configure("rpc", listen=listen, token=token, tls_certificate="tls.pem")
        testbed.services.append(process)
        nodes.append(node)
    return Fleet(nodes, load_genesis(layout.genesis_file), urls, token, authority)


def _create_with(release: Path, layout: Layout, wish: dict[str, Any]) -> Plan:
    """Raises Invalid(`qa_release_wrong`)."""
    ended = subprocess.run(
        (*PYTHON, "-c", CREATING, str(layout.root)),
        input=repr(wish),
        env=child_environment() | {"PYTHONPATH": str(release)},
        capture_output=True,
        text=True,
        check=False,
    )
    if ended.returncode != 0:
        why = ended.stderr.strip().rpartition("\n")[2]
        raise Invalid("qa_release_wrong", f"{release} cannot make a testnet: {why}")
    return read_plan(layout)


async def start_fleet(testbed: Testbed, fleet: Fleet) -> None:
    """Returns when all are connected and vote."""
    testbed.tell(f"starting {len(fleet.nodes)} validators")
    for node in fleet.nodes:
        node.process.start()
    await until_voting(testbed, fleet.nodes, peers=len(fleet.nodes) - 1)
    await until_progress(testbed, fleet.nodes)


async def until_voting(testbed: Testbed, nodes: Sequence[HostedNode], peers: int = 1) -> None:
    for node in nodes:

        async def votes(node: HostedNode = node) -> bool:
            status = await node.status()
            is_current = status.height > 0 and not status.is_syncing
            return is_current and status.seat is SeatState.VOTING and status.peers >= peers

        await testbed.until(f"{node.name} votes", votes)


async def until_progress(
    testbed: Testbed, nodes: Sequence[HostedNode], blocks: int = PROGRESS_BLOCKS
) -> None:
    """Wait until all of them are so many blocks beyond the highest that one of them has now."""
    heights = [block.height for node in nodes for block in node.blocks()]
    goal = max(heights, default=0) + blocks
    for node in nodes:

        async def has_reached(node: HostedNode = node) -> bool:
            return any(block.height >= goal for block in node.blocks()[-1:])

        await testbed.until(f"{node.name} has block {goal}", has_reached)


async def check_evidence(testbed: Testbed, checking: Client) -> None:
    """No validator has a fault on the chain. checking: a client that checks proofs."""
    accused = []
    for validator in await checking.validators():
        record = await checking.record(VALIDATORS, validator.address)
        if record is None or record.faults:
            accused.append(f"the chain has evidence against seat {validator.seat}")
    testbed.result.check(NO_EVIDENCE, accused)
