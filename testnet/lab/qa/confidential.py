"""Confidential jobs: what nodes learn and hold, what it costs, and crashes, a cut and a liar."""

import signal
import time
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from typing import Final

from p2p_aios.ledger.compute.queries import JobView
from p2p_aios.system.children import python_command
from p2p_aios.types.compute import DeclineReason
from p2p_aios.types.trainings import TRAINING_SEATS
from p2p_aios.units import AIOS
from testnet.lab.bench.batch.texts import ENCODER
from testnet.lab.bench.usage import node_usage, watch_family
from testnet.lab.qa.canaries import (
    LABEL,
    CanarySearch,
    blobs_of,
    files_of,
    list_canaries,
    list_training_canaries,
    write_table,
)
from testnet.lab.qa.market import NODE_OF, VALIDATORS, JobMarket, WatchedBatch, paid_of
from testnet.lab.qa.nodes import HostedNode
from testnet.lab.qa.testbed import Testbed
from testnet.lab.qa.users import side_by_side
from testnet.lab.qa.workers import write_texts

ROWS: Final = 10_000
PART_ROWS: Final = 5_000
CRASHED_PARTS: Final = 25
"""So many outlast four crashes."""
SEPARATED_PARTS: Final = 8
"""Of so many, each worker gets some."""
WIDE_ROW_BYTES: Final = 20_000
HELD_BYTES_MAX: Final = 512 << 20
FULL_SECONDS: Final = 10
"""With a lower `--seconds`, the story has its small size."""
CLAIMS: Final = "predict claims.csv --model model"
TRAINING: Final = f"train claims.csv --label {LABEL} --model linear"
LOCAL: Final = "local.csv"


@dataclass(frozen=True, slots=True)
class StorySize:
    texts: int
    wide_rows: int


FULL: Final = StorySize(texts=10_000, wide_rows=100_000)
SMALL: Final = StorySize(texts=100, wide_rows=500)


async def tell_confidential(testbed: Testbed) -> None:
    story = ConfidentialStory(testbed)
    await testbed.take_steps(
        *(story.open, story.hide, story.train, story.compare, story.flood),
        *(story.crash, story.catch, story.separate, story.control),
    )


class ConfidentialStory:
    """Each step returns its outcome. Only the last one lets the canaries into a public job."""

    def __init__(self, testbed: Testbed) -> None:
        self._testbed, self._check = testbed, testbed.result.check
        self._size = FULL if testbed.order.seconds >= FULL_SECONDS else SMALL
        self._market = JobMarket(testbed)
        self._buyer = self._market.buyer
        self._search: CanarySearch
        self._batch_kinds: list[str] = []
        """The canaries that a node's answers about the parts of a public batch must show."""

    async def open(self) -> str:
        await side_by_side((self._market.start, self._run_locally), lambda act: act())
        chain, _ = await self._market.chain.chain()
        home = self._buyer.home
        of_batch = list_canaries(home / LOCAL, PART_ROWS, chain)
        canaries = {**of_batch, **list_training_canaries(home / "claims.csv", home / "model")}
        self._batch_kinds = [*of_batch]
        self._search = CanarySearch(canaries, [*self._market.nodes.values()])
        return f"{VALIDATORS} validators, three other nodes, two workers, and a private model"

    async def hide(self) -> str:
        job = f"{CLAIMS} --part-rows {PART_ROWS}"
        batch = await self._run_searched(job, "hidden.csv", ROWS // PART_ROWS)
        self._check_searched(await batch.finish(LOCAL))
        await self._buyer.run("verify job hidden.csv")
        return f"{self._check_secrecy()}; `aios verify job` accepts the output"

    async def train(self) -> str:
        """It has one part, which both workers calculate."""
        training = await self._run_searched(TRAINING, "hidden-model", TRAINING_SEATS)
        self._check_searched(await training.finish("model", TRAINING_SEATS))
        return f"{self._check_secrecy()}; the model's folder is that of a local run"

    async def compare(self) -> str:
        """The first two runs warm the buyer, both workers and the validators."""
        write_texts(self._buyer.home / "texts.csv", self._size.texts)
        write_texts(self._buyer.home / "few.csv", 4)
        job, few = (f"embed {file} --model {ENCODER}" for file in ("texts.csv", "few.csv"))
        self._testbed.tell(f"a local run of {self._size.texts:,} texts")
        warming = await self._market.order(few, "few.parquet", "--public --part-rows 1")
        await self._buyer.run(f"job run {job} --local -o local.parquet")
        await warming.follow()
        public = await self._measure(job, "public", "--public")
        secret = await self._measure(job, "confidential", "--confidential")
        ratios = {f"{name}_ratio": round(secret[name] / public[name], 3) for name in public}
        self._testbed.result.figures |= ratios
        return (
            "{texts:,} texts take {cpu_ratio:.2f} times the processor time of a public job, and "
            "{bytes_ratio:.2f} times the bytes; at buyer and workers alone, {guest_cpu_ratio:.2f} "
            "and {guest_bytes_ratio:.2f}"
        ).format(texts=self._size.texts, **ratios)

    async def flood(self) -> str:
        market, job = self._market, "predict wide.csv --model model"
        size = self._size.wide_rows * WIDE_ROW_BYTES
        self._testbed.tell(f"writing {size / 1e6:,.0f} MB of rows")
        write_table(self._buyer.home / "wide.csv", self._size.wide_rows, WIDE_ROW_BYTES)
        local = await market.order(job, "wide-local.csv", "--local")
        holdings = NodeHoldings([*market.nodes.values()])
        before, begun_s = self._testbed.topology.count_bytes(), time.monotonic()
        batch = await market.order(job, "wide-out.csv", "--confidential")
        await batch.follow(holdings.sample)
        moved, took_s = self._testbed.topology.count_bytes() - before, time.monotonic() - begun_s
        await local.follow()
        parts = await batch.finish(local.out)
        self._check("the rows travel", [f"{moved['buyer']:,} B"] if moved["buyer"] < size else [])
        peaks, holders = holdings.disk_bytes, holdings.find_holders(parts)
        full = [name for name in peaks if peaks[name] > HELD_BYTES_MAX]
        self._check(f"no node holds more than {HELD_BYTES_MAX >> 20} MiB", full)
        self._check("the buyer's node is seen to hold blobs", [*{NODE_OF["buyer"]} - holders])
        self._check("validators hold no blob", sorted(holders - {*NODE_OF.values()}))
        for name in market.nodes:
            row = {"node": name, "has_blobs": name in holders, "traffic_bytes": moved[name]}
            row |= {"disk_bytes": peaks[name], "memory_mb": holdings.memory_mb[name]}
            self._testbed.result.add("holdings", row)
        self._testbed.result.figures |= {"rows_bytes": size, "held_bytes": max(peaks.values())}
        return f"{size / 1e6:,.0f} MB of rows in {len(paid_of(parts))} parts take {took_s:.0f} s"

    async def crash(self) -> str:
        """The job has one worker, so it needs each of the four programs."""
        market = self._market
        batch = await self._order("crashed.csv", ROWS // CRASHED_PARTS, market.only("ann"))
        victims = {
            "the worker": market.workers["ann"],
            "the worker's node": market.nodes[NODE_OF["ann"]].process,
            "the buyer's node": market.nodes[NODE_OF["buyer"]].process,
            "the buyer": batch.process,
        }
        for name, victim in victims.items():
            await _until_moving(batch)
            self._testbed.tell(f"killing {name}")
            await victim.stop(signal.SIGKILL)
            is_late = len(paid_of(await batch.parts())) >= CRASHED_PARTS
            self._check("each kill comes in the middle", [name] if is_late else [])
            victim.start()
        parts = await batch.finish(LOCAL)
        return (
            f"SIGKILL for {', '.join(victims)}; {CRASHED_PARTS} parts, {len(parts)} orders, "
            f"{len(paid_of(parts))} payments"
        )

    async def catch(self) -> str:
        market = self._market
        await market.add_worker("liar", python_command("testnet.lab.qa.lying_worker"))
        market.workers["liar"].may_end = True
        bonds, balance = await market.bonds(), await market.balance("liar")
        batch = await self._order("twice.csv", ROWS, f"--twice {market.only('ann', 'liar')}")
        await self._search_during(batch)
        parts = await batch.finish(LOCAL)
        await market.workers.pop("liar").stop(signal.SIGTERM)
        left, struck = await market.bonds(), {worker for part in parts for worker in part.struck}
        lost = balance + bonds["liar"] - await market.balance("liar") - left.pop("liar")
        # It may have earned a little with a standing job meanwhile.
        is_caught = struck == {market.accounts["liar"]} and lost > 0.9 * bonds["liar"] > 0
        outcome = f"one false row among {ROWS:,} costs the liar {lost / AIOS:.2f} AIOS"
        self._check("the liar loses its bond", [] if is_caught else [outcome])
        self._check("nobody else loses a bond", [name for name in left if left[name] < bonds[name]])
        return outcome

    async def separate(self) -> str:
        """Both nodes still follow the chain."""
        market, topology = self._market, self._testbed.topology
        topology.separate(*(market.users[NODE_OF[name]].host for name in ("buyer", "ann")))
        batch = await self._order("apart.csv", ROWS // SEPARATED_PARTS)
        parts = await batch.finish(LOCAL)
        topology.heal()
        reasons = [decline.reason for part in parts for decline in part.declined]
        returned = reasons.count(DeclineReason.NODE_UNREACHABLE)
        told = {"the chain": returned > 0, "the buyer": "reach" in batch.process.output()}
        self._check("separated nodes say so", [f"not to {who}" for who in told if not told[who]])
        return f"{returned} parts come back as `node_unreachable`, and go to the other worker"

    async def control(self) -> str:
        search = self._search
        await search.sample([])
        before = self._check_secrecy()
        search.found.clear()
        batch = await self._market.order(CLAIMS, "public.csv", f"--public --part-rows {PART_ROWS}")
        parts = await batch.finish(LOCAL)
        await self._buyer.run(f"job run {TRAINING} -o public-model --public --yes")
        await search.sample(parts)
        due = [(kind, "files") for kind in search.canaries]
        due += [(kind, "answers") for kind in self._batch_kinds]
        missed = [" in ".join(pair) for pair in due if pair not in search.found]
        self._check("the search finds each canary of a public job", missed)
        kinds = ", ".join(sorted({kind for kind, _ in search.found}))
        return f"until now {before}; the same jobs in public show {kinds or 'none'}"

    async def _run_locally(self) -> None:
        write_table(self._buyer.home / "claims.csv", ROWS)
        await self._buyer.run(f"job run {TRAINING} --local -o model")
        await self._buyer.run(f"job run {CLAIMS} --local -o {LOCAL}")

    async def _order(self, out: str, part_rows: int, more: str = "") -> WatchedBatch:
        return await self._market.order(
            CLAIMS, out, f"--confidential --part-rows {part_rows} {more}"
        )

    async def _run_searched(self, job: str, out: str, orders: int) -> WatchedBatch:
        """The buyer is held up before it can pay, so the search cannot come too late."""
        market, search = self._market, self._search
        with market.workers["ann"].paused(), market.workers["bob"].paused():
            batch = await market.order(job, out, "--confidential")
            await batch.until("all is ordered", lambda parts: len(parts) == orders)
            await search.sample(await batch.parts())
        with batch.process.paused():
            await batch.until("all is delivered", lambda parts: all(p.receipt for p in parts))
            await search.sample(await batch.parts())
        await self._search_during(batch)
        return batch

    def _check_searched(self, parts: Sequence[JobView]) -> None:
        unseen = [cid for cid in blobs_of(parts) if ("files", cid) not in self._search.searched]
        self._check("the search meets each encrypted blob", [cid.hex() for cid in unseen])

    async def _search_during(self, batch: WatchedBatch) -> None:
        async def sample() -> None:
            await self._search.sample(await batch.parts())

        await batch.follow(sample)

    def _check_secrecy(self) -> str:
        leaks = [f"{kind} in {place}" for (kind, _), place in self._search.found.items()]
        self._check("no node has a canary in its files, logs or answers", leaks)
        return f"{len(leaks)} canaries in {self._search.samples} searches of all nodes"

    async def _measure(self, job: str, name: str, options: str) -> dict[str, float]:
        """Measure the processor time and the traffic of all hosts, and of the guests among them."""
        market, topology = self._market, self._testbed.topology
        programs = market.workers | {own: node.process for own, node in market.nodes.items()}
        with ExitStack() as stack:
            clocks = {own: stack.enter_context(watch_family(programs[own].pid)) for own in programs}
            used_s, before = {own: read() for own, read in clocks.items()}, topology.count_bytes()
            batch = await market.order(job, f"{name}.parquet", options)
            clocks["buyer"] = stack.enter_context(watch_family(batch.process.pid))
            await batch.follow()
            cpu_s = {own: read() - used_s.get(own, 0) for own, read in clocks.items()}
            moved = topology.count_bytes() - before
        await batch.finish("local.parquet")
        self._testbed.result.add("costs", {"job": name, "cpu_s": cpu_s, "bytes": dict(moved)})
        return {
            "cpu": sum(cpu_s.values()),
            "bytes": moved.total(),
            "guest_cpu": sum(cpu_s[own] for own in cpu_s if own not in market.nodes),
            "guest_bytes": sum(moved[own] for own in moved if own not in market.nodes),
        }


class NodeHoldings:
    """The most by which the folder and the memory of each node have grown, for whatever reason."""

    def __init__(self, nodes: Sequence[HostedNode]) -> None:
        self._nodes = nodes
        self._files: dict[str, set[str]] = {node.name: set() for node in nodes}
        self._first = {node.name: self._read(node) for node in nodes}
        self.disk_bytes = dict.fromkeys(self._first, 0)
        self.memory_mb = dict.fromkeys(self._first, 0.0)

    async def sample(self) -> None:
        for node in self._nodes:
            name, (size, memory_mb) = node.name, self._read(node)
            first_size, first_mb = self._first[name]
            self.disk_bytes[name] = max(self.disk_bytes[name], size - first_size)
            self.memory_mb[name] = max(self.memory_mb[name], memory_mb - first_mb)

    def find_holders(self, parts: Sequence[JobView]) -> set[str]:
        """Name the nodes that ever had a blob of these parts."""
        blobs = {cid.hex() for cid in blobs_of(parts)}
        return {name for name, files in self._files.items() if files & blobs}

    def _read(self, node: HostedNode) -> tuple[int, float]:
        size = 0
        for file in files_of(node):
            self._files[node.name].add(file.name)
            with suppress(FileNotFoundError):
                size += file.stat().st_size
        return size, node_usage([node.process.pid]).rss_mb


async def _until_moving(batch: WatchedBatch) -> None:
    """Wait until a further part is ordered and delivered. So all programs are at work again."""
    old = {part.id for part in await batch.parts()}
    await batch.until("a new receipt", lambda now: any(p.receipt for p in now if p.id not in old))
