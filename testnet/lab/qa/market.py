"""A network in which a buyer and workers are guests of three nodes that are no validators."""

import hashlib
import json
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import trio

from p2p_aios.crypto.keys import format_address
from p2p_aios.crypto.keystore import generate_key, save_keystore
from p2p_aios.errors import Unavailable
from p2p_aios.ledger.compute.parts import part_of
from p2p_aios.ledger.compute.queries import JobView
from p2p_aios.ledger.compute.records import JobStatus
from p2p_aios.node.config import load_config
from p2p_aios.types.work_history import JobCourses
from p2p_aios.units import AIOS as COIN
from p2p_aios.units import Amount, Hash
from testnet.ensemble.roster import AIOS
from testnet.lab.bench.batch.texts import ENCODER
from testnet.lab.qa.nodes import RPC_PORT, HostedNode, make_fleet, start_fleet, until_progress
from testnet.lab.qa.testbed import PATIENCE_S, POLL_S, HostProcess, Testbed
from testnet.lab.qa.users import ERROR_CHARS, HostUser, side_by_side

DELAY_MS: Final = 20
VALIDATORS: Final = 2
"""Each further one would make a public job dearer, and so flatter a confidential one."""
FUNDS: Final = Amount(1_000 * COIN)
NODE_OF: Final = {"buyer": "north", "ann": "east", "bob": "west", "liar": "west"}
"""The guests, and the node that each uses."""
PROGRESS_S: Final = 15
STALL_S: Final = 5 * PATIENCE_S
"""A buyer reads all its rows before it orders the first."""
_TOTALS: Final = ("parts", "paid", "fees")


class JobMarket:
    """Everybody has a host of its own. The worker `bob` is behind a NAT."""

    def __init__(self, testbed: Testbed) -> None:
        self.testbed, topology = testbed, testbed.topology
        keys = {name: generate_key() for name in NODE_OF}
        self.accounts = {name: key.address for name, key in keys.items()}
        funds = tuple((address, FUNDS) for address in self.accounts.values())
        self._fleet = make_fleet(testbed, VALIDATORS, funds, "fast", None)
        self.validators = self._fleet.nodes
        self.nodes = {node.name: node for node in self.validators}
        self.workers: dict[str, HostProcess] = {}
        self._closed: dict[Hash, JobView] = {}
        self.users: dict[str, HostUser] = {}
        models = {"HF_HUB_CACHE": testbed.order.models, "HF_HUB_OFFLINE": "1"}
        for name in dict.fromkeys((*NODE_OF.values(), *NODE_OF)):
            host = topology.add_host_at_home(name) if name == "bob" else topology.add_host(name)
            user = self.users[name] = HostUser(testbed, host)
            user.variables |= models | {"TMPDIR": str(user.home)}
            if name in NODE_OF:
                save_keystore(user.home / "key.pem", keys[name], None)
                url = f"https://{self.users[NODE_OF[name]].host.ip}:{RPC_PORT}"
                user.variables |= {"AIOS_KEY": "key.pem", "AIOS_RPC": url}
        topology.delay(DELAY_MS)
        topology.use_jumbo_frames()
        for node in self.validators:
            node.configure("compute", bases=[ENCODER])
            node.process.variables = models | {"TMPDIR": str(node.process.folder)}
        assert self.validators[0].client is not None
        self.chain, self.buyer = self.validators[0].client, self.users["buyer"]

    async def start(self) -> None:
        """Start all nodes and the two honest workers."""
        await start_fleet(self.testbed, self._fleet)
        await side_by_side(dict.fromkeys(NODE_OF.values()), self._add_node)
        await until_progress(self.testbed, [*self.nodes.values()], blocks=1)
        await side_by_side(("ann", "bob"), self.add_worker)

    async def add_worker(self, name: str, program: Sequence[str] = AIOS) -> None:
        self.workers[name] = self.users[name].serve(f"worker join --allow-batch {ENCODER}", program)
        await self.testbed.until_logged(self.workers[name], "waiting for work")

    def only(self, *workers: str) -> str:
        """Write the options that limit a job to these workers."""
        return " ".join(f"--worker {format_address(self.accounts[name])}" for name in workers)

    async def bonds(self) -> dict[str, int]:
        """Read the bond of each guest. 0 for one that is no worker."""
        bonds = {worker.address: worker.bond for worker in await self.chain.workers()}
        return {name: bonds.get(address, 0) for name, address in self.accounts.items()}

    async def balance(self, name: str) -> int:
        return (await self.chain.account(self.accounts[name])).balance

    async def list_orders(self, after: Hash | None = None) -> list[JobView]:
        """List the parts that were ordered after this one, from the newest."""
        parts: list[JobView] = []
        while True:
            before = parts[-1].id.hex() if parts else None
            page = await self.chain.request("job.history", JobCourses, before=before)
            if not page.jobs:
                return parts
            for job in page.jobs:
                if job.id == after:
                    return parts
                parts.append(part := self._closed.get(job.id) or await self.chain.job(job.id))
                if not part.state.is_open:
                    self._closed[job.id] = part

    async def order(self, job: str, out: str, options: str = "") -> "WatchedBatch":
        """Let the buyer start a job. job: its task, input and model, as for `aios job run`."""
        earlier, balance = await self.list_orders(), await self.balance("buyer")
        process = self.buyer.serve(f"--json job run {job} -o {out} --yes {options}", log=out)
        process.may_end = True
        return WatchedBatch(self, process, out, earlier[0].id if earlier else None, balance)

    async def _add_node(self, name: str) -> None:
        operator = self.users[name]
        configs = [load_config(node.config) for node in self.validators]
        operator.receive(configs[0].node.genesis)
        peers = sorted({f"--peer {peer}" for config in configs for peer in config.network.peers})
        await operator.run(
            f"node init node --genesis genesis.json {' '.join(peers)} "
            f"--announce {operator.host.ip} --rpc-listen 0.0.0.0:{RPC_PORT}"
        )
        with self._fleet.authority.file.open("ab") as trusted:
            trusted.write((operator.home / "node" / "rpc.crt").read_bytes())
        process = operator.serve("node run --config node/node.toml")
        self.nodes[name] = HostedNode(process, operator.home / "node" / "node.toml")


@dataclass(frozen=True, slots=True)
class WatchedBatch:
    """A running `aios job run`, and what the chain says about it."""

    market: JobMarket
    process: HostProcess
    out: str
    last_before: Hash | None
    """The newest order of an earlier batch."""
    balance_before: int

    async def parts(self) -> list[JobView]:
        return await self.market.list_orders(self.last_before)

    async def until(self, what: str, is_true: Callable[[list[JobView]], bool]) -> None:
        """Wait until its parts are so, or it has ended. Raises as `follow`."""

        async def is_so() -> bool:
            return self.process.status is not None or is_true(await self.parts())

        await self.market.testbed.until(f"{what} for {self.out}", is_so)
        self.has_ended()

    def has_ended(self) -> bool:
        """Raises Unavailable(`qa_command_failed`) if it has failed."""
        if status := self.process.status:
            told = " ".join(self.process.output()[-ERROR_CHARS:].split())
            raise Unavailable("qa_command_failed", f"{self.out} has status {status}: {told}")
        return status is not None

    async def follow(self, sample: Callable[[], Awaitable[None]] | None = None) -> None:
        """Take samples until it ends, and tell its progress.

        Raises as `has_ended`, and Unavailable(`testnet_slow`) if no part is paid for long.
        """
        testbed, paid = self.market.testbed, 0
        told_s = moved_s = trio.current_time()
        while not self.has_ended():
            testbed.require_services()
            if sample:
                await sample()
            await trio.sleep(POLL_S)
            if (now_s := trio.current_time()) > told_s + PROGRESS_S:
                before, paid, told_s = paid, len(paid_of(await self.parts())), now_s
                testbed.tell(f"{self.out}: {paid:,} parts are paid")
                moved_s = now_s if paid > before else moved_s
                if now_s > moved_s + STALL_S:
                    raise Unavailable("testnet_slow", f"{self.out} stands for {STALL_S:.0f} s")

    async def finish(self, local: str, copies: int = 1) -> list[JobView]:
        """Await its end, and check its payments, and its output against that of a local run.

        copies: how many workers may be paid for one part.
        """
        market, check = self.market, self.market.testbed.result.check
        await self.follow()

        async def is_closed() -> bool:
            return not any(part.state.is_open for part in await self.parts())

        await market.testbed.until(f"no part of {self.out} is open", is_closed)
        home, parts = market.buyer.home, await self.parts()
        is_same = _hash_files(home / local) == _hash_files(home / self.out)
        check("each output has the bytes of a local run", [] if is_same else [self.out])
        times = Counter(part_of(part.specification).part for part in paid_of(parts))
        repeated = [f"part {n} of {self.out}" for n, count in times.items() if count > copies]
        check("no part is paid twice", repeated)
        told = json.loads(self.process.output().splitlines()[-1])
        paid = sum(part.specification.payment for part in paid_of(parts))
        fees = self.balance_before - await market.balance("buyer") - paid
        counted, stated = (len(times), paid, fees), tuple(int(told[name]) for name in _TOTALS)
        wrong = f"{self.out}: {stated}, but the chain has {counted}"
        check(
            "the buyer is told the true parts, pay and fees", [wrong] if counted != stated else []
        )
        return parts


def _hash_files(output: Path) -> dict[Path, bytes]:
    """output: a file or a folder."""
    digests = {}
    for path in filter(Path.is_file, (output, *output.rglob("*"))):
        with path.open("rb") as file:
            digests[path.relative_to(output)] = hashlib.file_digest(file, "sha256").digest()
    return digests


def paid_of(parts: Sequence[JobView]) -> list[JobView]:
    return [part for part in parts if part.state is JobStatus.SETTLED]
