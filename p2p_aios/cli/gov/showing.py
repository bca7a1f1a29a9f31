"""What `aios gov` prints about proposals and about the DAO."""

from collections.abc import Sequence
from typing import Any, Final

from p2p_aios.cli.gov.words import (
    coins_text,
    describe_effect,
    describe_gate,
    describe_model,
    power_text,
)
from p2p_aios.cli.shell.display import emit, emit_fields, emit_json, print_table
from p2p_aios.cli.shell.session import current
from p2p_aios.codec import schema
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.ledger.api import (
    DaoView,
    PollVote,
    PowerView,
    ProposalState,
    ProposalSummaries,
    ProposalSummary,
    ProposalView,
    has_quorum,
    is_passing,
    value_text,
)
from p2p_aios.progress import describe_duration
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.governance.client import find_obstacle
from p2p_aios.system.terminal import say
from p2p_aios.types.proposals import DAO_ADDRESS, Effect, Effects

OPEN: Final = (
    ProposalState.PENDING,
    ProposalState.ACTIVE,
    ProposalState.QUEUED,
    ProposalState.READY,
)


async def describe_effects(client: Client, effects: Sequence[Effect]) -> list[str]:
    return [await describe_effect(client, effect) for effect in effects]


def tell_words(heading: str, words: Sequence[str]) -> None:
    say("", heading, *(f"  - {sentence}" for sentence in words))


def tell_description(text: str) -> None:
    if text:
        say("", "The proposer says:", *(f"  > {line}" for line in text.expandtabs(4).splitlines()))


async def tell_proposal(client: Client, view: ProposalView, more: dict[str, Any]) -> None:
    """With a new trial, if it is still open. more: further fields."""
    proposal, poll = view.proposal, view.poll
    words = await describe_effects(client, proposal.effects)
    obstacle = await find_obstacle(client, view) if view.state in OPEN else None
    if current().is_json:
        why = obstacle and {"code": obstacle.code, "message": obstacle.message}
        emit_json(schema.to_json(view) | {"words": words, "obstacle": why} | more)
        return
    block_s = (await client.params()).block_interval_ms / 1000
    counts = {"yes": poll.yes, "no": poll.no, "abstain": poll.abstain}
    reached = "reached" if has_quorum(poll) else "not reached"
    fields = {
        "proposal": proposal.number,
        "title": proposal.title,
        "proposer": format_address(proposal.proposer),
        "state": describe_state(view, block_s),
        "votes": ", ".join(f"{name} {power_text(power)}" for name, power in counts.items()),
        "quorum": f"{power_text(poll.terms.quorum)} of yes and abstain: {reached}",
    }
    emit_fields(fields | more)
    tell_description(proposal.description)
    headings = {ProposalState.EXECUTED: "It did this:"} | dict.fromkeys(OPEN, "It does this:")
    tell_words(headings.get(view.state, "It would have done this:"), words)
    if obstacle is not None:
        await _tell_obstacle(client, obstacle)
    elif view.state in OPEN:
        say("", f"✓ a dry run after block {view.height} does exactly this", colour="green")


async def _tell_obstacle(client: Client, obstacle: Invalid) -> None:
    say("", f"✗ it would fail now [{obstacle.code}]: {obstacle.message}", colour="red")
    if "effects" in obstacle.details:
        effects = schema.from_json(Effects, obstacle.details["effects"])
        tell_words("Now its changes would mean:", await describe_effects(client, effects))


def describe_state(view: ProposalView, block_s: float) -> str:
    def at(height: int) -> str:
        return f"block {height}, in about {describe_duration((height - view.height) * block_s)}"

    poll = view.poll
    match view.state:
        case ProposalState.PENDING:
            return f"pending: the vote begins with {at(poll.start)}"
        case ProposalState.ACTIVE:
            outlook = "passing" if is_passing(poll) else "not passing"
            return f"active, and {outlook}: the vote ends with {at(poll.deadline)}"
        case ProposalState.QUEUED:
            return f"queued: it can be executed from {at(view.ready_from)}"
        case ProposalState.READY:
            return f"ready: anybody can execute it until {at(view.ready_until)}"
        case ProposalState.EXECUTED:
            return f"executed in block {poll.executed}"
    return view.state.name.lower()


def tell_proposals(summaries: Sequence[ProposalSummary]) -> None:
    if current().is_json:
        emit(summaries, ProposalSummaries)
        return
    rows = [
        (str(s.number), s.state.name.lower(), *map(power_text, (s.yes, s.no, s.abstain)), s.title)
        for s in summaries
    ]
    print_table(("number", "state", "yes", "no", "abstain", "title"), rows)


def tell_votes(votes: Sequence[PollVote]) -> None:
    if current().is_json:
        emit_json([schema.to_json(vote) for vote in votes])
        return
    rows = [
        (format_address(v.voter), v.support.name.lower(), power_text(v.power), v.reason)
        for v in votes
    ]
    print_table(("voter", "vote", "power", "reason"), rows)


def tell_power(view: PowerView) -> None:
    if current().is_json:
        emit(view)
        return
    delegated = f", delegated to {format_address(view.delegate)}" if view.delegate else ""
    emit_fields(
        {
            "own_influence": power_text(view.own) + delegated,
            "from_others": power_text(view.received),
            "voting_power": power_text(view.power),
        }
    )


async def tell_dao(client: Client, dao: DaoView) -> None:
    address = format_address(DAO_ADDRESS)
    if current().is_json:
        emit_json({"address": address} | schema.to_json(dao))
        return
    held = coins_text(dao.treasury)
    emit_fields({"address": address, "treasury": held, "proposals": dao.proposals})
    if dao.channels:
        channels = [
            (channel.name, await describe_model(client, channel.model), describe_gate(channel.gate))
            for channel in dao.channels
        ]
        say()
        print_table(("channel", "promoted", "gate"), channels)
    values = [
        (
            p.name,
            value_text(p.name, p.value),
            "" if p.coming is None else value_text(p.name, p.coming),
        )
        for p in dao.parameters
    ]
    say()
    print_table(("parameter", "value", "from the next epoch"), values)
