"""A model is refused for its gap between women and men, and a fairer one is promoted.

The DAO names a standard and limits. Two tasks train on the same census, one of them with
mitigation. The chain refuses the proposal of the first model. For the second one, the validators
vote, the timelock ends, and it is promoted. Another proposal then rolls it back.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Final

import trio
from rich.console import Console

from compute.planning.api import TaskWishes
from compute.sdk import fairness
from compute.sdk.standards import StandardDraft
from p2p_aios.errors import Invalid, Unavailable, require
from p2p_aios.ledger.fairness.words import describe_limits
from p2p_aios.ledger.governance.lifecycle import ProposalState
from p2p_aios.progress import ProgressEvent
from p2p_aios.sdk import governance
from p2p_aios.sdk.governance.client import wait_for_state
from p2p_aios.types.governance import CastVote, DelegateVotes, SubmitProposal, Support
from p2p_aios.types.learning import METRIC_ONE
from p2p_aios.types.proposals import (
    PromoteModel,
    PromotionGate,
    ProposedChange,
    RollBackModel,
    SetGate,
)
from p2p_aios.units import FIXED_ONE
from testnet.data.census import LABEL, Census, invent_census, load_adult
from testnet.demo.figures import tell_end
from testnet.demo.stage import DemoOptions
from testnet.health.inspection import compare_nodes
from testnet.network import LocalNetwork, open_local_network
from testnet.trials.preparation import PreparedTraining, prepare_training
from testnet.trials.request import TrainingRequest
from testnet.trials.training import TrainingRun
from testnet.trials.training_network import create_network
from testnet.validators import send_as_validator

CHANNEL: Final = "income"
GROUP: Final = "sex"
MITIGATIONS: Final = {"plain": "none", "fair": "penalty=20"}
"""By the name of the model."""
VALIDATORS: Final = 3
CONTRIBUTORS: Final = 3
VOTING_S: Final = 12.0
WAIT_S_MAX: Final = 120.0
REFUSED_GAS: Final = 5_000_000


@dataclass(slots=True)
class GovernFigures:
    """Last line of `aios testnet demo --govern --json`."""

    census: str
    """`adult` or `invented`."""
    accuracy: dict[str, float] = field(default_factory=dict)
    parity_difference: dict[str, float] = field(default_factory=dict)
    """By the name of the model, on the audit rows."""
    refusal: str = ""
    """The code with which the chain has refused the proposal of the plain model."""
    promoted: list[int | None] = field(default_factory=list)
    """The model of the channel after each executed proposal."""
    problems: list[str] = field(default_factory=list)
    total_s: float = 0.0


class GovernStory:
    """Alice trains and proposes. The first validator lets her vote with its influence."""

    def __init__(self, network: LocalNetwork, console: Console, figures: GovernFigures) -> None:
        self.layout, self.plan, self.client = network.layout, network.plan, network.client
        self.network, self.console, self.figures = network, console, figures
        plain = partial(console.print, highlight=False, markup=False, soft_wrap=True)
        self.say: Callable[[str], None] = plain
        self.alice = network.key

    async def play(self, standard: StandardDraft, trainings: Sequence[PreparedTraining]) -> None:
        number, (plain, fair) = await self.set_gate(standard), trainings
        await self.be_refused(await self.train(plain, number))
        model = await self.train(fair, number)
        await self.decide("Promote the fair model", PromoteModel(CHANNEL, model))
        await self.decide("Roll it back", RollBackModel(CHANNEL))
        if self.figures.promoted != [None, model, None]:
            self.figures.problems.append("the channel has not followed the proposals")
        self.figures.problems += await compare_nodes(self.plan.nodes)

    async def set_gate(self, standard: StandardDraft) -> int:
        """Returns the number of the standard."""
        delegation = DelegateVotes(self.alice.address)
        await send_as_validator(self.layout, self.plan.nodes[0], delegation, self.client)
        self.tell("aios gov delegate", "a validator lets Alice vote with its influence")
        published = await fairness.publish_standard(self.client, self.alice, standard)
        spec = published.spec
        self.tell("aios fairness publish", f"{spec.row_count:,} audit rows that no task will see")
        gate = SetGate(CHANNEL, PromotionGate(published.number, spec.limits))
        await self.decide(f"Models for {CHANNEL} need {describe_limits(spec.limits)}", gate)
        return published.number

    def tell(self, command: str, text: str) -> None:
        self.say(f"{command:<22} {text}")

    async def train(self, prepared: PreparedTraining, standard: int) -> int:
        """Returns the number of the model, after its audit."""
        name, mitigation = prepared.planned.task.name, prepared.request.wishes.mitigation

        def tell_round(news: ProgressEvent) -> None:
            self.tell("", news.text)

        self.say("")
        self.tell("aios learn submit", f"the model `{name}`; mitigation: {mitigation}")
        run = TrainingRun(prepared, self.network, tell_round)
        await run.train()
        task = await self.client.task(require(run.task, "it has trained"))
        model = require(task.record, "a settled round leaves a model")
        report = (await fairness.audit_model(self.client, self.alice, model, standard)).report
        gap = report and report.columns[0].parity_difference
        if not (report and gap and report.f_normalised):
            raise Unavailable("check_failed", f"the validators have not audited `{name}`")
        accuracy = self.figures.accuracy[name] = 1 - report.f_normalised.value / METRIC_ONE
        self.figures.parity_difference[name] = gap.value / METRIC_ONE
        found = f"accuracy {accuracy:.1%}, gap between women and men {gap.value / METRIC_ONE:.3f}"
        self.tell("aios fairness audit", f"model {model} on the audit rows: {found}")
        return model

    async def be_refused(self, model: int) -> None:
        """The SDK would not send this proposal. Here it is sent, so that the chain refuses it."""
        changes = (PromoteModel(CHANNEL, model),)
        try:
            await governance.try_changes(self.client, changes)
        except Invalid as refusal:
            self.tell("aios gov propose", f"✗ {refusal.message}")
        action = SubmitProposal("Promote the plain model", "", changes, REFUSED_GAS, ())
        status = await self.client.wait(await self.client.send(self.alice, action), WAIT_S_MAX)
        code = self.figures.refusal = require(status.receipt, "it is final").code
        self.tell("", f"sent all the same, it ends in block {status.height} with `{code}`")
        if code != "gate_refused":
            self.figures.problems.append("the gate has not refused the plain model")

    async def decide(self, title: str, change: ProposedChange) -> None:
        """Alice and the second validator vote yes, and the third one no."""
        client, alice = self.client, self.alice
        self.say("")
        number = (await governance.submit_proposal(client, alice, title, [change])).proposal.number
        self.tell("aios gov propose", f"proposal {number}: {title}")
        await wait_for_state(client, number, ProposalState.ACTIVE, WAIT_S_MAX)
        votes = CastVote(number, Support.YES), CastVote(number, Support.NO)
        async with trio.open_nursery() as nursery:
            for node, vote in zip(self.plan.nodes[1:], votes, strict=True):
                nursery.start_soon(send_as_validator, self.layout, node, vote, client)
            await client.send_and_wait(alice, votes[0], timeout_s=WAIT_S_MAX)
        view = await governance.read_proposal(client, number)
        yes, no = view.poll.yes / FIXED_ONE, view.poll.no / FIXED_ONE
        timelock = f"the timelock ends with block {view.ready_from - 1}"
        self.tell("aios gov vote", f"{yes:.0%} of all influence say yes, {no:.0%} no; {timelock}")
        view = await governance.execute_proposal(client, alice, number, timeout_s=WAIT_S_MAX)
        model = await governance.promoted_model(client, CHANNEL)
        self.figures.promoted.append(model)
        now = "has no model" if model is None else f"is model {model}"
        self.tell("aios gov execute", f"in block {view.poll.executed}; dao/{CHANNEL} {now}")


async def run_govern_demo(options: DemoOptions, console: Console) -> GovernFigures:
    """Run it, and print its steps.

    Raises the errors of the testnet, of the training and of the SDK.
    """
    begun_s, adult = trio.current_time(), options.census
    census = invent_census() if adult is None else load_adult(adult)
    figures = GovernFigures("invented" if adult is None else "adult")
    if adult is None:
        console.print("the census is invented; `--census FOLDER` takes the real Adult census")
    standard = draft_census_standard(census)
    trainings = [_prepare(census, options.rounds, name) for name in MITIGATIONS]
    console.print(f"starting {VALIDATORS} validators, and {CONTRIBUTORS} contributors")
    spec = options.network(partial(create_network, prepared=trainings[0], voting_s=VOTING_S))
    async with open_local_network(spec, console.print) as network:
        await options.show_explorer(network.plan.nodes[0])
        await GovernStory(network, console, figures).play(standard, trainings)
    figures.total_s = round(trio.current_time() - begun_s, 1)
    console.print()
    good = "one model was refused, and one was promoted and rolled back"
    tell_end(console, figures.problems, good, figures.total_s)
    options.tell_kept(console, network)
    return figures


def draft_census_standard(census: Census) -> StandardDraft:
    return fairness.draft_standard(
        "census", census.unseen, LABEL, [GROUP], on_warning=lambda _: None
    )


def _prepare(census: Census, rounds: int, name: str) -> PreparedTraining:
    wishes = TaskWishes(name=name, rounds=rounds, groups=(GROUP,), mitigation=MITIGATIONS[name])
    request = TrainingRequest(
        (census.given,), LABEL, wishes, contributors=CONTRIBUTORS, validators=VALIDATORS, ray=True
    )
    return prepare_training(request, lambda _: None)
