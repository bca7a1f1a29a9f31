"""A testnet, invited workers on other hosts, and a job during which machines come and go."""

import filecmp
import re
import signal
from pathlib import Path
from typing import Any, Final

import httpx2
import trio

from compute.contributor.batches.activity import read_activity
from compute.pretrained.api import open_base
from p2p_aios.system.children import child_environment
from p2p_aios.system.tls import client_context
from testnet.data.samples import invent_texts
from testnet.folder.layout import DEFAULT_ROOT, layout_at, read_plan, variables
from testnet.folder.opening import find_open_rpc
from testnet.lab.bench.batch.texts import ENCODER
from testnet.lab.qa.testbed import PATIENCE_S, HostProcess, Testbed
from testnet.lab.qa.users import HostUser, side_by_side

DELAY_MS: Final = 20
ROWS: Final = 2_000
PART_ROWS: Final = 25
"""Small parts make the job outlast the start of a machine, with little to calculate."""
EMBED: Final = f"job run embed texts.csv --text text --model {ENCODER}"


def fetch_encoder() -> str:
    """The hosts have no internet. Returns the cache that has it. Raises as `open_base`."""
    from huggingface_hub import constants

    open_base(ENCODER)
    return str(Path(constants.HF_HUB_CACHE).absolute())


def write_texts(file: Path, count: int) -> None:
    """Write a table of short texts that all differ."""
    texts = invent_texts()
    rows = (f'"Order {number}: {texts[number % len(texts)]}"\n' for number in range(count))
    file.write_text("text\n" + "".join(rows))


async def tell_workers(testbed: Testbed) -> None:
    story = WorkersStory(testbed)
    await testbed.take_steps(story.open, story.join, story.ask, story.batch, story.verify)


class WorkersStory:
    """The hosts `box` and `extra` are one worker, and `solo` is another, behind a NAT."""

    def __init__(self, testbed: Testbed) -> None:
        self._testbed, self._check, topology = testbed, testbed.result.check, testbed.topology
        hosts = *map(topology.add_host, ("host", "box", "extra")), topology.add_host_at_home("solo")
        topology.delay(DELAY_MS)
        users = [HostUser(testbed, host) for host in hosts]
        for user in users:
            user.variables |= {"HF_HUB_CACHE": testbed.order.models, "HF_HUB_OFFLINE": "1"}
        self._host, self._box, self._extra, self._solo = users
        self._workers = self._box, self._solo
        self._layout = layout_at(self._host.home / DEFAULT_ROOT)
        self._running: dict[HostUser, HostProcess] = {}

    async def open(self) -> str:
        host = self._host
        await host.run(f"testnet up --host {host.host.ip} --nodes 1 --workers 0 --detach")
        for worker in self._workers:
            await host.run(f"testnet invite -o {worker.name}.invite")
            worker.receive(host.home / f"{worker.name}.invite")
        plan = read_plan(self._layout)
        host.variables |= variables(self._layout, plan)
        others = await _list_open_ports(host) - {f"{host.host.ip}:{plan.nodes[0].rpc_port}"}
        self._check("other machines reach only the RPC", sorted(others))
        return "one command, and one for each invitation"

    async def join(self) -> str:
        for worker in self._workers:  # All hosts share the cores of this machine.
            line = f"worker join --invite {worker.name}.invite --cpus 1"
            opening = " --node-ip auto" if worker is self._box else ""  # It will get a machine.
            self._running[worker] = worker.serve(line + opening)
        for process in self._running.values():
            await self._testbed.until_logged(process, "registered on the chain")
        self._extra.receive(self._host.home / "box.invite")
        told = await self._extra.run("--json worker join --invite box.invite", may_fail=True)
        self._check("an invitation works once", [] if "invitation_used" in told else [told])
        return "one command for each worker"

    async def ask(self) -> str:
        """From the router, as a client without AIOS."""
        rpc = find_open_rpc(self._layout, read_plan(self._layout))
        assert rpc is not None
        tls = client_context(rpc.certificate)
        async with httpx2.AsyncClient(base_url=rpc.url, verify=tls, timeout=PATIENCE_S) as http:

            async def call(method: str, **params: Any) -> Any:
                message = {"jsonrpc": "2.0", "id": 1, "method": method, "params": params}
                return (await http.post("/", json=message)).json().get("result", {})

            order = {"task": "embed", "model": ENCODER, "rows": ["a text"]}
            self._check("nobody spends without the token", [*await call("job.run", **order)])
            http.headers["authorization"] = f"Bearer {self._host.variables['AIOS_TOKEN']}"
            job = await call("job.run", **order)

            async def is_done() -> bool:
                return bool((await call("job.results", **job)).get("state") == "done")

            await self._testbed.until("the job of one row is done", is_done)
        await self._host.run(f"verify job {job['id']}")
        return "a job by JSON-RPC over TLS, which `aios verify job` accepts"

    async def batch(self) -> str:
        write_texts(self._host.home / "texts.csv", ROWS)
        job = self._host.serve(f"{EMBED} --part-rows {PART_ROWS} -o vectors.parquet --public --yes")
        job.may_end = True
        await self._until_calculating(self._box)
        with job.paused():  # So it cannot end first, however slowly Ray starts.
            attached = await self._attach()
        await self._until_calculating(self._extra)
        self._testbed.topology.cut_off([self._extra.host])
        await attached.stop(signal.SIGKILL)
        before = sum(self._count_rows(self._box).values())

        async def has_ended() -> bool:
            return job.status is not None

        await self._testbed.until("the batch has ended", has_ended)
        self._check("the batch succeeds", [job.output()[-400:]] if job.status else [])
        later = sum(self._count_rows(self._box).values()) - before
        self._check("a worker goes on without its second machine", [] if later else ["no row"])
        return f"{ROWS:,} rows; a machine was added in the middle, and then switched off"

    async def verify(self) -> str:
        commands = f"{EMBED} --local -o local.parquet", "verify job vectors.parquet"
        await side_by_side(commands, self._host.run)
        files = self._host.home / "local.parquet", self._host.home / "vectors.parquet"
        is_same = filecmp.cmp(*files, shallow=False)
        self._check("the output has the bytes of a local run", [] if is_same else ["it differs"])
        shown = {worker.name: await worker.ask("worker status") for worker in self._workers}
        rows = {it["ip"]: it["rows"] for status in shown.values() for it in status["machines"]}
        done = {user.name: rows.get(user.host.ip, 0) for user in (self._box, self._extra)}
        # Its Ray is closed, and so has an address on loopback.
        done[self._solo.name] = sum(it["rows"] for it in shown[self._solo.name]["machines"])
        self._check("every machine calculates rows", [name for name in done if not done[name]])
        losers = [name for name, status in shown.items() if int(status["earned"]) <= 0]
        self._check("each worker earns more than its fees", losers)
        return "rows calculated: " + ", ".join(f"{name} {count:,}" for name, count in done.items())

    async def _attach(self) -> HostProcess:
        """As the first machine has said."""
        advice = r"copy (.*) to it, and run there:\s+aios (.*)"
        token, line = re.findall(advice, self._running[self._box].output())[0]
        self._extra.receive(Path(token))
        self._check("a worker opens no port unasked", sorted(await _list_open_ports(self._solo)))
        attached = self._extra.serve(f"{line} --cpus 1")
        await self._testbed.until_logged(attached, "joined")
        return attached

    def _count_rows(self, worker: HostUser) -> dict[str, int]:
        (folder,) = worker.home.glob(".aios/workers/aios1*")
        return {machine.ip: machine.rows for machine in read_activity(folder).machines}

    async def _until_calculating(self, machine: HostUser) -> None:
        async def has_rows() -> bool:
            return self._count_rows(self._box).get(machine.host.ip, 0) > 1  # one was asked for

        await self._testbed.until(f"{machine.name} calculates rows of the batch", has_rows)


async def _list_open_ports(user: HostUser) -> set[str]:
    """The places beyond loopback at which programs of this host listen."""
    listing = user.host.command("ss", "-Hltn")
    listed = await trio.run_process(listing, capture_stdout=True, env=child_environment())
    places = {line.split()[3] for line in listed.stdout.decode().splitlines()}
    return {place for place in places if not re.match(r"(\[::ffff:)?127\.|\[::1\]", place)}
