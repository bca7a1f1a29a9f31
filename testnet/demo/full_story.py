"""`aios testnet demo --full`: the five units of the whitepaper (§5) in one run.

Bob pumps the tables of a census into datasets, stores them encrypted, and records them. The DAO
sets a gate. Four contributors train Alice's model, and one of them is hostile. The DAO promotes the
model, and the epochs pay for Pash. An agent answers, and its receipt leads back to Bob's datasets.
"""

from collections import Counter
from collections.abc import Sequence
from copy import copy
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, Final

import trio
from pyarrow.csv import write_csv
from rich.console import Console

from compute.contributor.api import SiteData
from compute.planning.api import TaskWishes
from compute.sdk.standards import StandardDraft
from compute.verify.api import draw_trace
from p2p_aios.codec.cid import parse_cid
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.keystore import generate_key, load_keystore, save_keystore
from p2p_aios.errors import Unavailable, require
from p2p_aios.ledger.environment import epoch_of
from p2p_aios.ledger.learning.models import GetModel, get_model
from p2p_aios.ledger.scores.queries import GetContribution, get_contribution
from p2p_aios.params import PRESETS
from p2p_aios.types.contribution import Kind
from p2p_aios.types.proposals import PromoteModel
from p2p_aios.units import AIOS, Height, Millis
from testnet.data.census import LABEL, Census, invent_census
from testnet.demo.answering import ask_and_verify
from testnet.demo.data_story import FUNDS
from testnet.demo.figures import name_of, tell_end
from testnet.demo.owner import DataOwner, StoredDataset, use_of
from testnet.demo.stage import DemoOptions
from testnet.ensemble.guests import Guest, joined, make_guest
from testnet.folder.creation import Wish, create, place_worker, usual_batches
from testnet.folder.layout import Layout, Plan
from testnet.folder.sites import site_of
from testnet.govern import story as govern
from testnet.health.inspection import compare_nodes, wait_height
from testnet.network import open_local_network
from testnet.trials.preparation import PreparedTraining, prepare_training
from testnet.trials.request import TrainingRequest
from testnet.trials.training_network import TRAINING_BLOCKS

CONTRIBUTORS: Final = 4
"""The last one is hostile."""
MODEL: Final = "fair"
PARAMS: Final = replace(
    PRESETS["fast"], block_interval_ms=Millis(250), window_blocks_max=TRAINING_BLOCKS
)
LEARNING_RATE: Final = 0.04
"""Of all rounds together."""
VOTING_S: Final = 6.0
PAYDAY_BLOCKS: Final = 3
"""So long after its end, an epoch has paid its few contributors."""
HOSTILE_SHARE_MAX: Final = 0.1
"""Of the mean income of the honest contributors."""
STORY_S_MAX: Final = 300.0
ROUND_S_MAX: Final = 30.0


@dataclass(slots=True)
class FullFigures:
    """Last line of `aios testnet demo --full --json`."""

    rows: int = 0
    datasets: tuple[str, ...] = ()
    rounds: int = 0
    accuracy: float | None = None
    """0..1 on the audit rows, as is `parity_difference`."""
    parity_difference: float | None = None
    promoted: int | None = None
    """The model of the DAO's channel."""
    paid_aios: dict[str, float] = field(default_factory=dict)
    """By contributor: from the budget of the task."""
    pash: dict[str, float] = field(default_factory=dict)
    """For the updates of each contributor, and for Bob's data."""
    rewards_aios: dict[str, float] = field(default_factory=dict)
    """What the epochs have paid for this Pash."""
    receipt: dict[str, Any] | None = None
    verified: bool = False
    """Whether all that the demo says was confirmed."""
    problems: list[str] = field(default_factory=list)
    total_s: float = 0.0


class FullStory:
    """`dao` has the network, with the contributors in its plan, and collects the problems."""

    def __init__(self, dao: govern.GovernStory, keys: Sequence[KeyPair]) -> None:
        self.dao, self.keys, self.tell = dao, keys, dao.tell
        self.figures = FullFigures(problems=dao.figures.problems)
        self.owner = DataOwner(dao.layout.worker("bob"), dao.layout.wallet("bob"))
        self.datasets: list[StoredDataset] = []
        workers = zip(keys, dao.plan.workers, strict=True)
        self.names = {key.address: name_of(worker) for key, worker in workers}

    async def play(self, standard: StandardDraft, prepared: PreparedTraining) -> None:
        dao, figures = self.dao, self.figures
        # The DAO votes while Bob works. Its lines are shown after his.
        voters, lines = copy(dao), list[str]()
        voters.say = lines.append
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.publish_data, prepared)
            number = await voters.set_gate(standard)
        for line in ("", *lines, ""):
            dao.say(line)
        terms = {**prepared.planned.terms, "data": use_of(self.datasets)}
        prepared = replace(prepared, planned=replace(prepared.planned, terms=terms))
        self.tell("aios worker join", "each contributor fetches and decrypts its dataset")
        async with trio.open_nursery() as nursery, joined(dao.client, self.guests()):
            first = (await dao.client.status()).height
            model = await dao.train(prepared, number)
            last = (await dao.client.status()).height
            await self.count_payments(model, prepared.planned.task.rounds)
            promotion = PromoteModel(govern.CHANNEL, model)
            # The contributors leave during the vote.
            nursery.start_soon(dao.decide, "Promote the model, which passes the gate", promotion)
        figures.accuracy = dao.figures.accuracy[MODEL]
        figures.parity_difference = dao.figures.parity_difference[MODEL]
        figures.promoted = dao.figures.promoted[-1]
        self.check(figures.promoted == model, "the channel has not followed the proposal")
        await self.count_pash(first, last)
        await self.answer()
        figures.problems += await compare_nodes(dao.plan.nodes)

    def check(self, holds: bool, problem: str) -> None:
        if not holds:
            self.figures.problems.append(problem)

    async def publish_data(self, prepared: PreparedTraining) -> None:
        url, owner = self.dao.plan.nodes[0].url, self.owner
        folders = [owner.folder / f"census-{part + 1}" for part in range(CONTRIBUTORS)]
        owner.folder.mkdir(parents=True)
        for folder, part in zip(folders, prepared.parts, strict=True):
            write_csv(part.table, folder.with_suffix(".csv"))
        made = await owner.run(url, *(("pump", "in", f"{own}.csv", own) for own in folders))
        rows = tuple(int(dataset["rows"]) for dataset in made)
        self.figures.rows = sum(rows)
        self.check(rows == prepared.planned.rows, "the datasets have other rows than the tables")
        tables = f"{len(rows)} tables of an invented census, with {sum(rows):,} rows"
        self.tell("aios pump in", f"Bob makes datasets of {tables}")
        objects = await owner.store(url, folders)
        self.tell("aios storage put", "he stores them on the network, encrypted")
        ids = await owner.register(url, folders, objects, LABEL)
        self.datasets = list(map(StoredDataset, folders, objects, ids, rows))
        self.figures.datasets = tuple(id.hex() for id in ids)
        self.tell("aios data register", "he records them on the chain, for non-commercial research")
        await owner.grant(url, self.datasets, [key.public_key for key in self.keys])
        self.tell("aios storage grant", "he lets each contributor read one of them")

    def guests(self) -> list[Guest]:
        layout, plan, guests = self.dao.layout, self.dao.plan, []
        for worker, dataset in zip(plan.workers, self.datasets, strict=True):
            # They accept the least, and apply the protection of the task.
            consent = replace(site_of(layout, plan, worker).consent, dp_sgd=None, partners=None)
            data = SiteData.of(parse_cid(dataset.object))
            guests.append(make_guest(layout, plan, worker, data=data, consent=consent))
        return guests

    async def count_payments(self, model: int, rounds: int) -> None:
        client, figures = self.dao.client, self.figures
        task = require((await client.read(get_model, GetModel(model))).task, "it was trained")
        views = [await client.round(task, n) for n in range((await client.task(task)).round + 1)]
        figures.rounds = sum(view.score is not None for view in views)
        self.check(figures.rounds == rounds, f"{figures.rounds} of {rounds} rounds were settled")
        seats = [seat for view in views for seat in view.seats]
        for address, name in self.names.items():
            paid = sum(seat.paid for seat in seats if seat.worker == address)
            figures.paid_aios[name] = paid / AIOS
            self.tell("", f"the task pays {paid / AIOS:.2f} AIOS to {name}")
        self.check_fair(list(figures.paid_aios.values()), "of the budget")

    async def count_pash(self, first: Height, last: Height) -> None:
        """What the epochs of these blocks have paid for updates and for data."""
        client, figures = self.dao.client, self.figures
        names = self.names | {load_keystore(self.owner.key, None).address: "Bob"}
        pash, rewards = Counter[str](), Counter[str]()
        self.dao.say("")
        for epoch in range(epoch_of(first, PARAMS), epoch_of(last, PARAMS) + 1):
            height = Height((epoch + 1) * PARAMS.epoch_blocks + PAYDAY_BLOCKS)
            await wait_height(client, height, govern.WAIT_S_MAX)
            for address, name in names.items():
                view = await client.read(get_contribution, GetContribution(address), height)
                for own in view.payout.kinds if view.payout and view.payout.epoch == epoch else ():
                    if own.kind in (Kind.UPDATES, Kind.DATA):
                        pash[name] += own.pash
                        rewards[name] += own.reward or 0
        for name in names.values():
            figures.pash[name], figures.rewards_aios[name] = pash[name] / AIOS, rewards[name] / AIOS
            got = f"{figures.pash[name]:.6f} Pash, and {figures.rewards_aios[name]:.6f} AIOS for it"
            self.tell("aios pash history", f"{name} has got {got}")
        *trainers, for_data = figures.rewards_aios.values()
        self.check_fair(trainers, "of the rewards")
        self.check(for_data > 0, "Bob has got no reward for his data")

    def check_fair(self, incomes: Sequence[float], source: str) -> None:
        *honest, hostile = incomes
        self.check(min(honest) > 0, f"an honest contributor has got nothing {source}")
        is_small = hostile <= HOSTILE_SHARE_MAX * sum(honest) / len(honest)
        self.check(is_small, f"the hostile contributor has got too much {source}")

    async def answer(self) -> None:
        self.dao.say("")
        answer = await ask_and_verify(self.dao)
        self.figures.receipt, trace = answer.receipt.to_json(), answer.verification.trace
        notes = {own.id: f"{own.rows:,} rows of Bob's census" for own in self.datasets}
        reached = {own.record.id for own in trace.datasets} if trace else set()
        self.check(reached == notes.keys(), "the receipt does not lead to Bob's datasets")
        if trace is not None:
            self.dao.console.print("\nthe way from the answer back to the data:")
            self.dao.console.print(draw_trace(trace, notes), soft_wrap=True)


async def run_full_demo(options: DemoOptions, console: Console) -> FullFigures:
    """Run it, and print its steps. Raises Unavailable(`testnet_slow`), and as its steps."""
    begun_s, census, rounds = trio.current_time(), invent_census(), options.rounds
    keys = [generate_key() for _ in range(CONTRIBUTORS)]
    standard, prepared = govern.draft_census_standard(census), _prepare(census, rounds)
    console.print(f"starting {govern.VALIDATORS} validators, which also store files")
    spec = options.network(partial(_create, keys=keys))
    async with open_local_network(spec, console.print) as network:
        await options.show_explorer(network.plan.nodes[0])
        dao = govern.GovernStory(network, console, govern.GovernFigures("invented"))
        story = FullStory(dao, keys)
        with trio.move_on_after(STORY_S_MAX + rounds * ROUND_S_MAX) as limit:
            await story.play(standard, prepared)
        if limit.cancelled_caught:
            raise Unavailable("testnet_slow", "the demo has not come to its end in time")
    figures = story.figures
    figures.verified = not figures.problems
    figures.total_s = round(trio.current_time() - begun_s, 1)
    console.print()
    good = "each step from the tables to the answer was confirmed"
    tell_end(console, figures.problems, good, figures.total_s)
    options.tell_kept(console, network)
    return figures


def _prepare(census: Census, rounds: int) -> PreparedTraining:
    """Small steps: once a model is finished, an update backwards is as good as an honest one."""
    wishes = TaskWishes(
        name=MODEL,
        model="logistic",
        rate=LEARNING_RATE / rounds,
        schedule="constant",
        epochs=1,
        rounds=rounds,
        patience=0,
        aggregation="centered_clipping",
        groups=(govern.GROUP,),
        mitigation=govern.MITIGATIONS[MODEL],
    )
    request = TrainingRequest((census.given,), LABEL, wishes, contributors=CONTRIBUTORS)
    return prepare_training(request, lambda _: None)


def _create(layout: Layout, keys: Sequence[KeyPair]) -> Plan:
    """The result has the contributors. The stored plan has not: they need their datasets first."""
    wish = Wish(
        nodes=govern.VALIDATORS,
        workers=0,
        funds=tuple((key.address, FUNDS) for key in keys),
        params=PARAMS,
        has_tables=True,
        voting_s=VOTING_S,
        batches=usual_batches(),
    )
    plan, workers = create(layout, wish), []
    ray = require(plan.ray, "the network has a cluster")
    for number, key in enumerate(keys):
        name = f"contributor-{number + 1}"
        workers.append(place_worker(plan.nodes, ray, name, number, is_hostile=key is keys[-1]))
        save_keystore(layout.worker(name) / "key.pem", key, None)
    return replace(plan, workers=tuple(workers))
