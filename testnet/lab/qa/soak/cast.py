"""The hosts of the soak, and the programs that run on them all the time."""

import os
import shlex
import shutil
import signal
from collections.abc import Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from pathlib import Path
from typing import Final

import trio

from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.crypto.keystore import generate_key, save_keystore
from p2p_aios.params import PRESETS
from p2p_aios.sdk import Client
from p2p_aios.system.children import SOURCE
from p2p_aios.units import AIOS, Amount
from testnet.data.samples import write_samples
from testnet.data.tiny_model import write_pretrained
from testnet.ensemble.logs import tail
from testnet.lab.qa.nodes import RPC_PORT, HostedNode, make_fleet
from testnet.lab.qa.soak.disks import mount_disk
from testnet.lab.qa.soak.shifted_clock import install_clock
from testnet.lab.qa.testbed import HostProcess, Testbed
from testnet.lab.qa.users import HostUser

PARAMS: Final = replace(PRESETS["fast"], transaction_lifetime_blocks=120, challenge_blocks=240)
"""With them, a node may drop blocks and blobs after 240 blocks, which are two minutes."""
KEPT_STATES: Final = 128
MOMENT_DAYS: Final = 1e-6
"""A node raises it to the shortest period that the chain allows."""
FUNDS: Final = Amount(100_000 * AIOS)
HUB_PORT: Final = 8700
WAIT_S_MAX: Final = 900.0
"""Longest wait for a start, a recovery or a job. A first start compiles kernels."""
SHARED_MEMORY: Final = Path("/dev/shm")
"""The trial has its own. Ray's folders are there too, because its sockets need short paths."""

WORKERS: Final = {"ann": (0, 1), "bob": (1, 2, 3)}
"""Each guest has the numbers of the nodes that it uses."""
SITES: Final = {"north": (0, 1), "south": (2, 3), "west": (1, 2)}
BUYERS: Final = {"public": (1,), "confidential": (2,), "training": (3,), "study": (1,)}
"""Each is named after what it buys."""
HUBS: Final = ("hub-0", "hub-1")
PAYER: Final = "payer"
PAYEE: Final = "payee"
SMALL_DISKS: Final = ("node-2", "bob", "west")
SHIFTED: Final = "node-3"
"""The host whose clock can be shifted."""


class Role(StrEnum):
    VALIDATOR = "validator"
    WORKER = "worker"
    SITE = "site"
    HUB = "hub"
    BUYER = "buyer"


READY_WORDS: Final = {
    Role.WORKER: "waiting for work",
    Role.SITE: "the chain knows which studies",
    Role.HUB: '"url"',
}


@dataclass(frozen=True, slots=True)
class SoakHost:
    role: Role
    process: HostProcess
    """That of a buyer is its latest command."""

    @property
    def name(self) -> str:
        return self.process.host.name

    @property
    def folders(self) -> tuple[Path, ...]:
        """Where its programs write."""
        return self.process.folder, SHARED_MEMORY / self.name

    async def restart(self) -> None:
        await self.process.stop(signal.SIGKILL)
        self.process.start()


class SoakCast:
    """No fault strikes the first validator, worker, site and hub."""

    def __init__(self, testbed: Testbed) -> None:
        self.testbed = testbed
        names = (*WORKERS, *SITES, *BUYERS, PAYER, PAYEE)
        self.keys: dict[str, KeyPair] = {name: generate_key() for name in names}
        self.balances = {key.address: FUNDS for key in self.keys.values()}
        """What the genesis gives to the guests."""
        self.fleet = make_fleet(testbed, 4, tuple(self.balances.items()), "fast", None, PARAMS)
        self.nodes = {node.name: node for node in self.fleet.nodes}
        self.chain = Client(self.fleet.urls[0], self.fleet.token)
        self.hosts = {name: SoakHost(Role.VALIDATOR, n.process) for name, n in self.nodes.items()}
        self.chat_model = write_pretrained(testbed.work / "tiny")
        self.samples, self.clock = testbed.work / "samples", testbed.work / "clock"
        self.samples.mkdir()
        write_samples(self.samples)
        install_clock(self.clock)
        mount_disk(SHARED_MEMORY)
        for node in self.fleet.nodes:
            self._configure(node)
        self._users = {name: self._add_user(name) for name in (*WORKERS, *SITES, *HUBS, *BUYERS)}

    async def start_guests(self) -> None:
        """Returns when all programs are ready. Raises as `Testbed.until`."""
        self.testbed.tell("starting workers, sites and hubs")
        for name, nodes in WORKERS.items():
            self._add_worker(name, nodes)
        for name, nodes in SITES.items():
            self._add_site(name, nodes)
        for name in HUBS:
            self._add_hub(name)
        for name, (node,) in BUYERS.items():
            self._add_buyer(name, node)
        for host in self.hosts.values():
            if words := READY_WORDS.get(host.role):
                await self.testbed.until_logged(host.process, words, WAIT_S_MAX)

    async def supervise(self) -> None:
        """Start a program again that has ended by itself, and note that as a violation."""
        rule = "no program ends by itself"
        self.testbed.result.check(rule)
        while True:
            for host in self.hosts.values():
                process = host.process
                if process.status is not None and not process.may_end:
                    told = f"{host.name}, status {process.status}: {' '.join(tail(process.log, 2))}"
                    self.testbed.violate(rule, told)
                    process.start()
            await trio.sleep(1)

    def address_of(self, name: str) -> str:
        return format_address(self.keys[name].address)

    def hub_url(self, name: str) -> str:
        return f"https://{self._users[name].host.control_ip}:{HUB_PORT}"

    def _configure(self, node: HostedNode) -> None:
        folder = node.process.folder
        if node.name in SMALL_DISKS:
            aside = folder.rename(folder.with_name("aside"))
            folder.mkdir()
            mount_disk(folder)
            shutil.copytree(aside, folder, dirs_exist_ok=True)
            shutil.rmtree(aside)
        periods = ("keep_history_days", "keep_models_days", "keep_rounds_days")
        node.configure("store", keep_blocks=KEPT_STATES, **dict.fromkeys(periods, MOMENT_DAYS))
        # All hosts share the cores, which would leave an RPC with a low priority no time.
        node.configure("rpc", listen=f"0.0.0.0:{RPC_PORT}", niceness=0)
        node.configure("compute", bases=[str(self.chat_model)])
        variables = {"TMPDIR": str(folder)}
        if node.name == SHIFTED:
            variables["PYTHONPATH"] = os.pathsep.join((str(self.clock), str(SOURCE)))
        node.process.variables = variables

    def _add_worker(self, name: str, nodes: Sequence[int]) -> None:
        line = (
            f"worker join {self._rpc_options(nodes)} --cpus 1 --ray-folder {SHARED_MEMORY / name} "
            f"--allow-batch {shlex.quote(str(self.chat_model))}"
        )
        self.hosts[name] = SoakHost(Role.WORKER, self._users[name].serve(line))

    def _add_site(self, name: str, nodes: Sequence[int]) -> None:
        user = self._users[name]
        user.receive(self.samples / f"clinic-{name}.csv")
        partners = " ".join(f"--partner {self.address_of(site)}" for site in SITES if site != name)
        line = (
            f"worker join {self._rpc_options(nodes)} --data clinic-{name}.csv {partners} "
            f"--allow-submitter {self.address_of('study')} --approve-all "
            "--allow-study train --allow-study fedavg --allow-averaging"
        )
        self.hosts[name] = SoakHost(Role.SITE, user.serve(line))

    def _add_hub(self, name: str) -> None:
        user, model = self._users[name], shlex.quote(str(self.chat_model))
        self.fleet.authority.issue(user.home / "tls.pem", str(user.host.control_ip))
        line = (
            f"--json agent serve {model} --listen 0.0.0.0:{HUB_PORT} --url {self.hub_url(name)} "
            "--public --tls-cert tls.pem"
        )
        self.hosts[name] = SoakHost(Role.HUB, user.serve(line))

    def _add_buyer(self, name: str, node: int) -> None:
        user = self._users[name]
        process = HostProcess(user.host, (), user.home, self.testbed.log_of(name))
        process.variables = user.variables | {"AIOS_RPC": self._url_of(node)}
        process.may_end = True
        self.testbed.services.append(process)
        self.hosts[name] = SoakHost(Role.BUYER, process)

    def _add_user(self, name: str) -> HostUser:
        user = HostUser(self.testbed, self.testbed.topology.add_host(name))
        if name in SMALL_DISKS:
            mount_disk(user.home)
        user.variables["TMPDIR"] = str(user.home)
        if name in self.keys:
            save_keystore(user.home / "key.pem", self.keys[name], None)
            user.variables["AIOS_KEY"] = "key.pem"
        return user

    def _rpc_options(self, nodes: Sequence[int]) -> str:
        return " ".join(f"--rpc {self._url_of(node)}" for node in nodes)

    def _url_of(self, node: int) -> str:
        return f"https://{self.fleet.nodes[node].process.host.ip}:{RPC_PORT}"
