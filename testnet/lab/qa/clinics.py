"""The story of docs/start/clinics.md, with a proxy, a late approval, a stranger and a removal.

A test compares the commands that are typed here with those of the page.
"""

import csv
import math
import re
from statistics import mean, stdev
from typing import Final

import httpx2
import pyarrow.csv
import trio

from p2p_aios.system.tls import client_context
from testnet.data.census import invent_census
from testnet.lab.qa.logs import read_blocks
from testnet.lab.qa.nodes import RPC_PORT, HostedNode, until_progress
from testnet.lab.qa.proxy import LOGIN, open_squid
from testnet.lab.qa.testbed import PATIENCE_S, HostProcess, Testbed
from testnet.lab.qa.users import HostUser, side_by_side

NODE: Final = "node.example.org"
URL: Final = f"https://{NODE}:{RPC_PORT}"
PROXY_PORT: Final = 3128
ROWS: Final = {"east": slice(200), "south": slice(200, 550), "west": slice(550, 630)}
DEADLINE_BLOCKS: Final = 80
"""Of 500 ms. The study needs about 15."""
PATHS: Final = ("/", "/ready", "/metrics", "/ws", "/blob", "/ipfs/", "/explorer/", "/unknown")
APART: Final = 'mount -n -t tmpfs tmpfs /dev/shm && exec unshare --map-user=1 --map-group=1 "$@"'
"""A squid that is killed leaves files in /dev/shm. As root, it would try to become the user
`proxy`, who does not exist in the trial's namespace."""


async def tell_clinics(testbed: Testbed) -> None:
    story = ClinicsStory(testbed)
    enter = story.proxy.command("unshare", "--mount", "sh", "-c", APART, "sh")
    async with open_squid(f"http_port {PROXY_PORT}", {NODE: story.north.host.ip}, enter=enter):
        await testbed.take_steps(story.found, story.join, story.study, story.verify, story.remove)


class ClinicsStory:
    """East is behind the proxy. West approves late, and is removed."""

    def __init__(self, testbed: Testbed) -> None:
        self._testbed, topology = testbed, testbed.topology
        names = "north", "university", "stranger", *ROWS
        users = [HostUser(testbed, topology.add_host(name)) for name in names]
        self.north, self._university, self._stranger, *self._sites = users
        self._east, self._south, self._west = self._sites
        self.proxy = topology.add_host("proxy")
        topology.name_host(self.north.host, NODE)
        topology.confine(self._east.host, self.proxy)
        self._east.variables["HTTPS_PROXY"] = f"http://{LOGIN}@{self.proxy.ip}:{PROXY_PORT}"
        self._pooled = invent_census().given[: ROWS["west"].stop].select(["age", "sex"])
        self._running: dict[HostUser, HostProcess] = {}

    async def found(self) -> str:
        north = self.north
        await north.run(
            'network found node --name clinics --private --founder "North Clinic" '
            f"--announce {NODE}"
        )
        await north.run("network join node")
        self._running[north] = north.serve("node run --config node/node.toml")
        await self._until_logged(north, "block height=")
        for site in self._sites:
            await north.run(f"network invite {_name(site)} --role site -o {site.name}.invite")
        await north.run("network invite University --role researcher -o university.invite")
        for guest in (*self._sites, self._university):
            guest.receive(north.home / f"{guest.name}.invite")
        return "three commands, and four invitations"

    async def join(self) -> str:
        for site in self._sites:
            pyarrow.csv.write_csv(self._pooled[ROWS[site.name]], site.home / "patients.csv")
            line = f"worker join --invite {site.name}.invite --data patients.csv"
            self._running[site] = site.serve(line)
        await self._university.run("init --invite university.invite")
        await side_by_side(self._sites, lambda site: self._until_logged(site, "ready: "))
        return "one command for each guest"

    async def study(self) -> str:
        sites = " ".join(f"--site {_name(site)}" for site in self._sites)
        line = f'study describe {sites} --purpose "Plan a heart study" -o cohort'
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._university.run, f"{line} --deadline {DEADLINE_BLOCKS // 2}s")
            await self._decide()
        (study,) = await self._university.ask("study list")
        blocks = study["record"]["ended"] - study["record"]["submitted"]
        return f"a report {blocks} blocks after the submission; the deadline is {DEADLINE_BLOCKS}"

    async def verify(self) -> str:
        await self._university.run("verify study cohort")
        await side_by_side(self._sites, lambda site: site.run("worker log --check"))
        self._testbed.result.check("the result and the sites' logs agree with the chain")
        with (self._university.home / "cohort" / "summary.csv").open(newline="") as file:
            told = next(row for row in csv.DictReader(file) if row["column"] == "age")
        page = (self._university.home / "cohort" / "report.html").read_text()
        ages, sexes = self._pooled.to_pydict().values()
        true = {"count": len(ages), "mean": mean(ages), "std": stdev(ages)}
        wrong = [f"{n} is {told[n]}" for n in true if not math.isclose(float(told[n]), true[n])]
        shown = f"{mean(ages):.1f} (", f"{sexes.count('Female')} (", f"{sexes.count('Male')} ("
        wrong += [f"report.html lacks {figure}" for figure in shown if figure not in page]
        self._testbed.result.check("the report has the figures of the pooled rows", wrong)
        return f"{told['count']} rows, with a mean age of {float(told['mean']):.4f}"

    async def remove(self) -> str:
        self._running[self._west].may_end = True
        await self.north.run(f"network remove {_name(self._west)}")
        await self._until_logged(self._west, "member_removed")
        await self._refused("a removed site reads nothing", self._west, "member_removed")
        await self._east.run("network members")
        blocks = read_blocks(self._running[self._stranger].output())
        self._expect("a stranger's node gets no block", len(blocks), 0)
        return "the running site is cut off, and another one still reads"

    async def _decide(self) -> None:
        shown = {}
        for site in self._sites:
            await self._until_logged(site, "waits (describe")
            lines = re.findall(r"^(\w+)  +(.*)", await site.run("worker requests"), re.MULTILINE)
            shown[site] = dict(lines)
        approve = {site: f"worker approve {shown[site]['request'].split()[0]}" for site in shown}
        heard = f'--fingerprint "{shown[self._east]["fingerprint"]}"'
        node = HostedNode(self._running[self.north], self.north.home / "node" / "node.toml")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(until_progress, self._testbed, [node], DEADLINE_BLOCKS + 1)
            await self._east.run(approve[self._east], typed="yes\n")
            await self._south.run(f"{approve[self._south]} {heard}")
            nursery.start_soon(self._try_other_ways_out)
            await self._try_as_stranger()
        (study,) = await self._university.ask("study list")
        self._expect("a study waits beyond its deadline", study["record"]["status"], "joining")
        await self._west.run(f"{approve[self._west]} {heard}")

    async def _try_other_ways_out(self) -> None:
        east = HostUser(self._testbed, self._east.host)
        await self._refused("the site behind the proxy has no direct way", east, "node_unreachable")
        east.variables["HTTPS_PROXY"] = f"http://{self.proxy.ip}:{PROXY_PORT}"
        await self._refused("the proxy demands its password", east, "proxy_refused")

    async def _try_as_stranger(self) -> None:
        """It has even got hold of the genesis, with the node's address, and of the certificate."""
        stranger, folder = self._stranger, self.north.home / "node"
        stranger.receive(folder / "founding.json", folder / "rpc.crt")
        await stranger.run("node init node --genesis founding.json")
        self._running[stranger] = stranger.serve("node run --config node/node.toml")
        await self._until_logged(self.north, "no member's node")
        await stranger.run("key new default --no-passphrase")
        stranger.variables |= {"AIOS_RPC": URL, "AIOS_CA_FILE": "rpc.crt"}
        await self._refused("a stranger's key cannot sign in", stranger, "sign_in_not_member")
        rule = "a stranger gets only `/health` and a refusal"
        tls = client_context(folder / "rpc.crt")
        async with httpx2.AsyncClient(base_url=URL, verify=tls, timeout=PATIENCE_S) as http:
            self._expect(rule, (await http.get("/health")).json(), {"ok": True})
            call = await http.post("/", json={"jsonrpc": "2.0", "id": 1, "method": "rpc.discover"})
            for path in PATHS:
                answer = await http.get(path)
                self._expect(rule, (path, answer.status_code, answer.text), (path, 401, call.text))

    async def _refused(self, invariant: str, user: HostUser, code: str) -> None:
        told = await user.ask("network members", may_fail=True)
        self._expect(invariant, told["error"]["code"] if "error" in told else "an answer", code)

    def _expect(self, invariant: str, got: object, wanted: object) -> None:
        self._testbed.result.check(invariant, [] if got == wanted else [f"{got}, not {wanted}"])

    async def _until_logged(self, user: HostUser, words: str) -> None:
        await self._testbed.until_logged(self._running[user], words)


def _name(site: HostUser) -> str:
    return f'"{site.name.capitalize()} Clinic"'
