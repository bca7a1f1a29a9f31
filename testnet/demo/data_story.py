"""`aios testnet demo --data`: from a table in a database to a model whose lineage can be checked.

The owner of a table stores it encrypted on the network, records it on the chain, and grants it to
three contributors. Then the node that she has used is killed. The contributors fetch the data from
the others, and train. At the end, each step from the model back to the data is checked.
"""

from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

import trio
from rich.console import Console

from compute.contributor.api import SiteData
from compute.verify.api import ModelTrace, draw_trace
from p2p_aios.codec import schema
from p2p_aios.codec.cid import format_cid, parse_cid
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.keystore import generate_key, load_keystore, save_keystore
from p2p_aios.errors import Unavailable
from p2p_aios.pump.source import require_libraries
from p2p_aios.sdk import Client
from p2p_aios.types.money import Transfer
from p2p_aios.units import AIOS, Address, Amount
from testnet.demo.figures import tell_end
from testnet.demo.owner import LABEL, DataOwner, StoredDataset, use_of
from testnet.demo.programs import run_aios
from testnet.demo.progress import Progress
from testnet.demo.stage import DemoOptions
from testnet.demo.training import make_task, train
from testnet.demo.view import DemoView, open_view
from testnet.ensemble.guests import Guest, joined, make_guest
from testnet.faults import kept_down
from testnet.folder.creation import Asked, place_worker, prepare
from testnet.folder.digits import divide_among
from testnet.folder.layout import Layout, NodePlan, Plan, RayPlan
from testnet.health.inspection import compare_nodes, wait_height
from testnet.network import LocalNetwork, open_local_network

CONTRIBUTORS: Final = 3
NODES: Final = 4
"""If one is killed, the others can still agree on blocks, and restore the data."""
FUNDS: Final = Amount(100 * AIOS)
"""For bonds and fees of a contributor."""
RETURN_S_MAX: Final = 60.0
"""Time for the killed node to start and to catch up."""


@dataclass(slots=True)
class DataFigures:
    """Last line of `aios testnet demo --data --json`."""

    rows: int = 0
    """In the table of the owner."""
    datasets: tuple[str, ...] = ()
    killed: str = ""
    """Node that was off while the contributors fetched the data."""
    rounds: int = 0
    accuracy: float | None = None
    """0..1 on secret test rows, after the last round."""
    model: str = ""
    verified: bool = False
    """Whether each step from the model to the data was confirmed."""
    problems: list[str] = field(default_factory=list)
    steps_s: dict[str, float] = field(default_factory=dict)
    """How long each step took."""
    total_s: float = 0.0


class DataStory:
    """What the steps share."""

    def __init__(
        self,
        network: LocalNetwork,
        progress: Progress,
        view: DemoView,
        console: Console,
        begun_s: float,
    ) -> None:
        self.layout, self.plan, self.progress = network.layout, network.plan, progress
        self.view, self.console = view, console
        self.figures = DataFigures()
        self.owner = DataOwner(self.layout.digits / "owner", self.layout.wallet("alice"))
        self.datasets: list[StoredDataset] = []
        self._last_s = begun_s

    def done(self, name: str, command: str, text: str) -> None:
        """Tell what was done since the last step, with which command, and how long it took."""
        now_s = trio.current_time()
        took_s = round(now_s - self._last_s, 1)
        self._last_s = now_s
        self.figures.steps_s[name] = took_s
        self.view.tell(f"{took_s:5.1f} s  {command:<18} {text}")

    async def prepare_data(self) -> None:
        """From the table of the owner to datasets on the network and on the chain."""
        url, owner = self.plan.nodes[0].url, self.owner
        self.view.doing("writing a table")
        parts = await trio.to_thread.run_sync(divide_among, CONTRIBUTORS)
        self.figures.rows = await trio.to_thread.run_sync(owner.write_table, parts)
        self.done(
            "table", "", f"Alice has a SQLite table with {self.figures.rows} handwritten digits"
        )
        self.view.doing("copying the table")
        made = await owner.pump(url, CONTRIBUTORS)
        self.done("pump", "aios pump in", f"she copies it into {len(made)} datasets")
        self.view.doing("encrypting and storing the datasets")
        folders = [folder for folder, _ in made]
        objects = await owner.store(url, folders)
        self.done(
            "store", "aios storage put", "she stores them encrypted: any two nodes can restore them"
        )
        self.view.doing("registering the datasets")
        ids = await owner.register(url, folders, objects)
        self.datasets = [
            StoredDataset(folder, object, id, rows)
            for (folder, rows), object, id in zip(made, objects, ids, strict=True)
        ]
        self.done(
            "register",
            "aios data register",
            "she records them on the chain, for non-commercial research only",
        )
        self.figures.datasets = tuple(each.id.hex() for each in self.datasets)

    async def invite(self, ray: RayPlan, alive: Sequence[NodePlan]) -> tuple[Plan, list[Guest]]:
        """Contributors with a grant and some coins each, and the plan with them."""
        url, guests = self.plan.nodes[0].url, []
        places = [
            place_worker(alive, ray, f"contributor-{part + 1}", part, is_hostile=False)
            for part in range(CONTRIBUTORS)
        ]
        self.view.doing("granting the datasets")
        keys = [_make_key(self.layout.worker(place.name) / "key.pem") for place in places]
        await self.owner.grant(url, self.datasets, [key.public_key for key in keys])
        for place, dataset in zip(places, self.datasets, strict=True):
            data = SiteData.of(parse_cid(dataset.object), label=LABEL)
            guests.append(make_guest(self.layout, self.plan, place, data=data))
        async with Client(url) as client:
            treasury = client.sender(load_keystore(self.layout.wallet("treasury"), None))
            paid = await treasury.send_all([Transfer(g.key.address, FUNDS) for g in guests])
            await client.wait(paid[-1])
        self.done(
            "grant",
            "aios storage grant",
            f"she lets each of {len(guests)} contributors read one of them",
        )
        return replace(self.plan, nodes=tuple(alive), workers=tuple(places)), guests

    async def learn(self, plan: Plan, rounds: int) -> None:
        """Train with the datasets. plan: with the contributors, and without the killed node."""
        self.view.doing("training")
        task = await make_task(self.layout, plan, rounds, self.view)
        task = replace(task, data=use_of(self.datasets))
        await train(self.layout, plan, task, self.progress, self.view)
        settled = self.progress.rounds
        self.figures.rounds = len(settled)
        if len(settled) < rounds:
            self.figures.problems.append(f"only {len(settled)} of {rounds} rounds were settled")
        if not settled:
            raise Unavailable("check_failed", "no round was settled")
        self.figures.accuracy = settled[-1].accuracy
        self.done(
            "train",
            "aios learn submit",
            f"they train a model, with an accuracy of {settled[-1].accuracy:.1%}",
        )

    async def verify(self, url: str) -> None:
        """Follow the model back to the rows of the table."""
        assert self.progress.task is not None
        task = self.progress.task.hex()
        self.view.doing("calculating all rounds again")
        home = self.owner.folder / "home"
        (found,) = await run_aios(home, url, [("verify", "model", "--task", task)])
        del found["verified"], found["replayable"]
        trace = schema.from_json(ModelTrace, found)
        self.figures.problems += trace.differences
        wrong = len(trace.differences)
        told = f"{wrong} differences" if wrong else "no difference"
        self.done("lineage", "aios verify model", f"rounds and records, calculated again: {told}")
        self.view.doing("fetching the datasets again")
        await self.owner.compare(url, self.datasets)
        self.done("content", "aios data verify", "the stored data is what Alice has recorded")
        self.figures.model = format_cid(trace.model)
        notes = {each.id: f"{each.rows} rows, as in Alice's table" for each in self.datasets}
        self.console.print(draw_trace(trace, notes), soft_wrap=True)


async def run_data_demo(options: DemoOptions, console: Console) -> DataFigures:
    """Run it, and print its steps. Raises the errors of the testnet and of the commands."""
    require_libraries()
    begun_s = trio.current_time()
    progress = Progress()
    names: dict[Address, str] = {}

    def create(layout: Layout) -> Plan:
        view.doing(f"starting {NODES} nodes in {layout.root}")
        return prepare(layout, Asked(NODES, 0, options.preset, True, 0))

    with open_view(console, progress, names, options.rounds) as view:
        async with open_local_network(options.network(create), console.print, view.note) as network:
            story = DataStory(network, progress, view, console, begun_s)
            await _play(story, options, names)
    figures = story.figures
    figures.verified = not figures.problems
    figures.total_s = round(trio.current_time() - begun_s, 1)
    good = "each step from the model to the data was confirmed"
    tell_end(console, figures.problems, good, figures.total_s)
    options.tell_kept(console, network)
    return figures


async def _play(story: DataStory, options: DemoOptions, names: dict[Address, str]) -> None:
    layout, plan = story.layout, story.plan
    victim, *alive = plan.nodes
    assert plan.ray is not None
    story.done("start", "aios testnet up", f"{NODES} nodes run, and store files for others")
    await options.show_explorer(alive[0])
    await story.prepare_data()
    grown, guests = await story.invite(plan.ray, alive)
    named = zip(guests, grown.workers, strict=True)
    names.update({guest.key.address: worker.name for guest, worker in named})
    with ExitStack() as off:
        killed = off.enter_context(kept_down(layout, victim.name))
        story.figures.killed = victim.name
        story.done("kill", f"kill -9 {killed.pid}", f"{victim.name}, which she has used, is killed")
        story.view.doing("the contributors fetch their data from the other nodes")
        async with Client(alive[0].url) as client, joined(client, guests):
            story.done(
                "fetch",
                "aios worker join",
                "the contributors fetch their data from the other nodes",
            )
            off.close()
            await _wait_back(client, victim)
            story.done("return", "", f"{victim.name} is back, and has caught up")
            await story.learn(grown, options.rounds)
    await story.verify(alive[0].url)
    story.figures.problems += await compare_nodes(plan.nodes)
    if not options.is_kept:
        story.view.doing("stopping the network")


def _make_key(file: Path) -> KeyPair:
    """A new key, or the one of an earlier run in the same folder."""
    if not file.exists():
        save_keystore(file, generate_key(), None)
    return load_keystore(file, None)


async def _wait_back(client: Client, victim: NodePlan) -> None:
    """Wait until the killed node has all blocks. Raises Unavailable(`testnet_slow`)."""
    height = (await client.status()).height
    async with Client(victim.url) as returned:
        await wait_height(returned, height, RETURN_S_MAX)
