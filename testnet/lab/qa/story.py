"""The whole story, with the commands of the manual: found, join from behind a NAT, train, upgrade.

The trial only does what happens outside AIOS: it mails files, issues certificates, and has tables.
"""

import csv
from pathlib import Path
from typing import Any, Final

import pyarrow.csv

from p2p_aios.crypto.keys import format_address
from p2p_aios.ledger.membership.chapter import MEMBERSHIP
from p2p_aios.node.config import load_config
from p2p_aios.node.identity import load_genesis
from p2p_aios.sdk import Client
from p2p_aios.types.activation import Edition
from testnet.data.census import LABEL, invent_census
from testnet.lab.qa.certificates import CertificateAuthority
from testnet.lab.qa.faults import keep_heights
from testnet.lab.qa.nodes import RPC_PORT, HostedNode, check_evidence, until_progress, until_voting
from testnet.lab.qa.testbed import HostProcess, Testbed
from testnet.lab.qa.upgrade import restart_one_by_one, until_followed, vote
from testnet.lab.qa.users import HostUser, side_by_side

ORGANISATIONS: Final = ("north", "east", "south", "west")
DELAY_MS: Final = 20
ROWS: Final = 2_000
"""Of each table."""
ROUNDS: Final = 2
CLOSING: Final = Edition(MEMBERSHIP.name, MEMBERSHIP.version)
"""A new chain has the newest version of all chapters that it follows. It does not follow this."""
LISTENING: Final = "0A"
"""The state of a socket in /proc/net/tcp."""


async def tell_story(testbed: Testbed) -> None:
    story = NetworkStory(testbed)
    try:
        await testbed.take_steps(story.found, story.join, story.train, story.export, story.upgrade)
    finally:
        keep_heights(testbed, story.nodes)


class NetworkStory:
    """Each step returns its outcome, in words for the report."""

    def __init__(self, testbed: Testbed) -> None:
        topology = testbed.topology
        self._testbed, self._check = testbed, testbed.result.check
        self._founders = [HostUser(testbed, topology.add_host(name)) for name in ORGANISATIONS]
        self._newcomer = HostUser(testbed, topology.add_host_at_home("newcomer"))
        self._contributor = HostUser(testbed, topology.add_host_at_home("contributor"))
        topology.delay(DELAY_MS)
        self._authority = CertificateAuthority(testbed.work / "authority.pem")
        for user in (*self._founders, self._contributor):
            user.receive(self._authority.file)
            user.variables["AIOS_CA_FILE"] = self._authority.file.name
        self._north = self._founders[0]
        """It pays for the training."""
        self._owner = self._worker = ""
        """Addresses of north and of the contributor."""
        self.nodes: list[HostedNode] = []
        """Those of the founders, and then that of the newcomer."""

    async def found(self) -> str:
        founders, chains = self._founders, set()

        async def make_entry(founder: HostUser) -> None:
            name, host = founder.name, founder.host
            self._authority.issue(founder.home / "tls.pem", host.ip, str(host.control_ip))
            made = await founder.ask(
                f"network found node --name story --preset fast --founder {name} "
                f"--announce {host.ip} --rpc-listen 0.0.0.0:{RPC_PORT} --tls-certificate tls.pem "
                f"-o {name}.json"
            )
            if founder is self._north:
                self._owner = made["owner"]

        async def take_entries(founder: HostUser) -> None:
            entries = [f.home / f"{f.name}.json" for f in founders if f is not founder]
            founder.receive(*entries)
            told = await founder.ask(f"network join node {' '.join(e.name for e in entries)}")
            chains.add(told["chain_id"])

        await side_by_side(founders, make_entry)
        await side_by_side(founders, take_entries)
        self._check("all founders get the same chain id", sorted(chains)[1:])
        for founder in founders:
            config = founder.home / "node" / "node.toml"
            process = founder.serve("node run --config node/node.toml")
            founder.use_node(f"https://{founder.host.ip}", config)
            self.nodes.append(HostedNode(process, config, self._open_client(founder, config)))
        await until_voting(self._testbed, self.nodes, peers=len(founders) - 1)
        return "three commands for each founder; all four vote"

    async def join(self) -> str:
        """The newcomer knows the address of one founder, and the contributor those of all."""
        north, newcomer = self._north, self._newcomer
        out = await self._testbed.round_trips(newcomer.host, north.host, 2)
        back = await self._testbed.round_trips(north.host, newcomer.host, 2)
        self._check(
            "the NAT lets packets out, and none in",
            [*([] if out else ["no way out"]), *(["there is a way in"] if back else [])],
        )
        await side_by_side((self._add_node, self._add_contributor), lambda add: add())
        await until_progress(self._testbed, self.nodes, blocks=1)
        return "a node follows the chain, and a contributor is registered, over TLS without a token"

    async def train(self) -> str:
        _write_table(self._north.home / "sample.csv", 1)
        await self._north.run(
            f"learn new --test sample.csv --label {LABEL} --name income --rounds {ROUNDS} "
            "--protection default"
        )
        await self._north.run("learn submit task.toml --key node/owner.pem --save model")
        return f"{ROUNDS} rounds on {ROWS:,} rows of an invented census"

    async def export(self) -> str:
        """The newcomer fetches the model through its own node."""
        newcomer = self._newcomer
        _write_table(newcomer.home / "new.csv", 2)
        await newcomer.run(f"model export {self._owner}/income --with-rounds -o model")
        checks = ("verify model model", f"model predict model new.csv --keep {LABEL} -o out.csv")
        await side_by_side(checks, newcomer.run)
        self._check("the exported model passes `aios verify model`")
        accuracy, baseline = score_predictions(newcomer.home / "out.csv")
        self._testbed.result.figures |= {"accuracy": accuracy, "baseline": baseline}
        outcome = f"accuracy {accuracy:.1%} on new rows; the most common label has {baseline:.1%}"
        self._check("the model has learned", [outcome] if accuracy <= baseline else [])
        return outcome

    async def upgrade(self) -> str:
        """The contributor must outlast the restarts, and keep its place under the new rules."""
        testbed, validators = self._testbed, self.nodes[:-1]
        await restart_one_by_one(testbed, validators)
        testbed.mark("vote")
        line = f"chapter adopt {CLOSING.chapter} --version {CLOSING.version}"
        epoch = await vote(
            validators[0], self._founders, f"{line} --key node/validator.pem", [CLOSING]
        )
        testbed.mark("train again")
        await self._north.run("learn submit task.toml --key node/owner.pem --save second")
        self._check("the contributor trains again after the restarts")
        await until_followed(testbed, validators, epoch, [CLOSING])
        await until_progress(testbed, self.nodes)
        lost = [] if await self._is_registered() else ["it is no longer a worker"]
        self._check("the contributor keeps its place", lost)
        config = validators[0].config
        genesis = load_genesis(load_config(config).node.genesis)
        async with self._open_client(self._north, config, checked=genesis) as checking:
            await check_evidence(testbed, checking)
        return f"four restarts; the chapter `{CLOSING.chapter}` closes the network in epoch {epoch}"

    async def _add_node(self) -> None:
        north, newcomer = self._north, self._newcomer
        peer = (await north.run("node address --config node/node.toml")).strip()
        await north.run("node checkpoint --out checkpoint.json")
        newcomer.receive(north.home / "node" / "genesis.json", north.home / "checkpoint.json")
        await newcomer.run(
            f"node init node --genesis genesis.json --peer {peer} --checkpoint-file checkpoint.json"
        )
        process = newcomer.serve("node run --config node/node.toml")
        self.nodes.append(HostedNode(process, newcomer.home / "node" / "node.toml"))

    async def _add_contributor(self) -> None:
        contributor = self._contributor
        _write_table(contributor.home / "mine.csv", 0)
        self._worker = (await contributor.ask("key new default --no-passphrase"))["address"]
        await self._north.run(f"tx send {self._worker} 100 --key node/owner.pem")
        nodes = " ".join(f"--rpc https://{f.host.ip}:{RPC_PORT}" for f in self._founders)
        process = contributor.serve(
            f"worker join {nodes} --data mine.csv --allow-submitter {self._owner} "
            "--protection noise"
        )
        await self._testbed.until("the contributor is registered", self._is_registered)
        self._check("the contributor listens on no port", _listening(process))

    async def _is_registered(self) -> bool:
        client = self.nodes[0].client
        assert client is not None
        return any(format_address(w.address) == self._worker for w in await client.workers())

    def _open_client(self, founder: HostUser, config: Path, **options: Any) -> Client:
        """With which the trial watches a node."""
        url, token = f"https://{founder.host.control_ip}:{RPC_PORT}", load_config(config).rpc.token
        return Client(url, token, tries=1, ca_file=self._authority.file, **options)


def score_predictions(file: Path) -> tuple[float, float]:
    """The share of right predictions, and that of the most common label."""
    with file.open(newline="") as text:
        rows = [row[:2] for row in csv.reader(text)][1:]
    labels = [label for label, _ in rows]
    right = sum(label == predicted for label, predicted in rows)
    return right / len(rows), max(map(labels.count, set(labels))) / len(rows)


def _write_table(file: Path, number: int) -> None:
    """Tables with different numbers have different rows."""
    pyarrow.csv.write_csv(invent_census().given.slice(number * ROWS, ROWS), file)


def _listening(process: HostProcess) -> list[str]:
    """The addresses on which programs of its host accept connections."""
    tables = Path(f"/proc/{process.pid}/net").glob("tcp*")
    sockets = [line.split() for table in tables for line in table.read_text().splitlines()[1:]]
    return [fields[1] for fields in sockets if fields[3] == LISTENING]
