"""Takes a proposal from its first trial to its execution.

Each transaction is tried first. This finds its gas, and refuses for nothing what would fail. A
client that was opened with `checked` tries it on its own machine, on proven records.
"""

from collections.abc import Callable, Sequence
from typing import Final

import trio

from p2p_aios.codec import schema
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid, Trait, Unavailable, require
from p2p_aios.ledger.governance import queries
from p2p_aios.ledger.governance.lifecycle import ProposalState, check_reached
from p2p_aios.ledger.governance.queries import ProposalTrial, ProposalView
from p2p_aios.ledger.governance.records import NAME, PollVote
from p2p_aios.progress import describe_duration
from p2p_aios.sdk.chapters import require_newest
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.contracts.client import with_spare
from p2p_aios.sdk.transactions import explain_failure
from p2p_aios.types.governance import (
    DESCRIPTION_BYTES_MAX,
    REASON_BYTES_MAX,
    TITLE_BYTES_MAX,
    CastVote,
    ExecuteProposal,
    ProposalSubmitted,
    SubmitProposal,
    Support,
)
from p2p_aios.types.proposals import CHANGES_MAX, ProposedChange
from p2p_aios.types.views import TransactionStatus
from p2p_aios.units import Amount

LOOK_S: Final = 0.25
OnWaiting = Callable[[str, float], None]
"""Is told what is awaited, and which share of the time has passed."""


def _ignore(_what: str, _share: float) -> None:
    pass


async def try_changes(client: Client, changes: Sequence[ProposedChange]) -> ProposalTrial:
    """What these changes would do now. Nothing is sent.

    Raises Invalid: `proposal_malformed`, why they would fail, and as `require_newest`.
    """
    if not 1 <= len(changes) <= CHANGES_MAX:
        raise Invalid("proposal_malformed", f"a proposal has 1 to {CHANGES_MAX} changes")
    await require_newest(client, "a proposal", NAME)
    trial = await client.read(queries.try_proposal, queries.TryChanges(tuple(changes)))
    if (refusal := trial.refusal) is None:
        return trial
    if refusal.contract is not None:
        raise explain_failure(refusal.contract)
    raise Invalid(refusal.code, refusal.message)


def draft_proposal(
    title: str, description: str, changes: Sequence[ProposedChange], trial: ProposalTrial
) -> SubmitProposal:
    """Raises Invalid(`proposal_malformed`)."""
    if not title.strip():
        raise Invalid("proposal_malformed", "a proposal needs a title")
    _check_text("the title", title, TITLE_BYTES_MAX)
    _check_text("the description", description, DESCRIPTION_BYTES_MAX)
    gas = with_spare(trial.gas_used)
    return SubmitProposal(title, description, tuple(changes), gas, trial.preloads)


async def submit_proposal(
    client: Client,
    key: KeyPair,
    title: str,
    changes: Sequence[ProposedChange],
    description: str = "",
    *,
    fee: Amount | None = None,
    timeout_s: float = 30,
) -> ProposalView:
    """Raises as `try_changes`, `draft_proposal` and `Client.send_and_wait`."""
    action = draft_proposal(title, description, changes, await try_changes(client, changes))
    status = await client.send_and_wait(key, action, fee=fee, timeout_s=timeout_s)
    return await read_proposal(client, number_in(status))


async def read_proposal(client: Client, number: int) -> ProposalView:
    """Raises Invalid(`unknown_proposal`)."""
    return await client.read(queries.get_proposal, queries.GetProposal(number))


async def read_votes(client: Client, number: int) -> list[PollVote]:
    """All votes on a proposal, the latest first."""
    votes: list[PollVote] = []
    while not votes or votes[-1].previous is not None:
        asked = queries.ListVotes(number, votes[-1].voter if votes else None)
        if not (page := await client.read(queries.list_votes, asked)):
            break
        votes += page
    return votes


async def find_obstacle(client: Client, view: ProposalView) -> Invalid | None:
    """Why the changes of a proposal would fail now. None if they would do what was recorded."""
    try:
        await _prepare_again(client, view)
    except Invalid as fault:
        if fault.has(Trait.UNPROVEN):
            raise
        return fault
    return None


async def prepare_vote(
    client: Client,
    number: int,
    support: Support,
    reason: str = "",
    wait_s: float = 0,
    on_waiting: OnWaiting = _ignore,
) -> CastVote:
    """Raises Invalid(`proposal_malformed`), and as `wait_for_state`."""
    _check_text("the reason", reason, REASON_BYTES_MAX)
    await wait_for_state(client, number, ProposalState.ACTIVE, wait_s, on_waiting)
    return CastVote(number, support, reason)


async def cast_vote(
    client: Client,
    key: KeyPair,
    number: int,
    support: Support,
    reason: str = "",
    *,
    fee: Amount | None = None,
    timeout_s: float = 30,
) -> ProposalView:
    """If the vote begins within `timeout_s`, it waits for that.

    Raises as `prepare_vote` and `Client.send_and_wait`.
    """
    action = await prepare_vote(client, number, support, reason, timeout_s)
    await client.send_and_wait(key, action, fee=fee, timeout_s=timeout_s)
    return await read_proposal(client, number)


async def prepare_execution(
    client: Client,
    number: int,
    wait_s: float = 0,
    on_waiting: OnWaiting = _ignore,
) -> ExecuteProposal:
    """Raises Invalid(`effects_changed`), and as `wait_for_state` and `try_changes`."""
    view = await wait_for_state(client, number, ProposalState.READY, wait_s, on_waiting)
    return await _prepare_again(client, view)


async def execute_proposal(
    client: Client, key: KeyPair, number: int, *, fee: Amount | None = None, timeout_s: float = 30
) -> ProposalView:
    """If the timelock ends within `timeout_s`, it waits for that.

    Raises as `prepare_execution` and `Client.send_and_wait`.
    """
    action = await prepare_execution(client, number, timeout_s)
    await client.send_and_wait(key, action, fee=fee, timeout_s=timeout_s)
    return await read_proposal(client, number)


async def promoted_model(client: Client, channel: str) -> int | None:
    """The number of the model of a channel, if it has one. Raises Invalid(`unknown_channel`)."""
    return (await client.read(queries.get_channel, queries.GetChannel(channel))).model


async def wait_for_state(
    client: Client,
    number: int,
    wanted: ProposalState,
    wait_s: float,
    on_waiting: OnWaiting = _ignore,
) -> ProposalView:
    """wanted: ACTIVE or READY. It gives up as soon as `wait_s` cannot be enough.

    Raises Invalid: `unknown_proposal`, `proposal_closed`; Unavailable(`proposal_early`).
    """
    block_s, begun_s = (await client.params()).block_interval_ms / 1000, trio.current_time()
    while True:
        view = await read_proposal(client, number)
        try:
            check_reached(number, view.poll, wanted, view.height + 1)
        except Unavailable as early:
            first = view.poll.start if wanted is ProposalState.ACTIVE else view.ready_from
            left_s, spent_s = (first - view.height) * block_s, trio.current_time() - begun_s
            if spent_s + left_s > wait_s:
                early.message += f", in about {describe_duration(left_s)}"
                raise
            on_waiting(f"until it is {wanted.name.lower()}", spent_s / (spent_s + left_s))
            await trio.sleep(LOOK_S)
        else:
            return view


def number_in(status: TransactionStatus) -> int:
    """Of the proposal that a transaction has made."""
    events = require(status.receipt, "a final transaction has a receipt").events
    return next(event.proposal for event in events if isinstance(event, ProposalSubmitted))


async def _prepare_again(client: Client, view: ProposalView) -> ExecuteProposal:
    trial = await try_changes(client, view.proposal.changes)
    if trial.effects != view.proposal.effects:
        raise Invalid(
            "effects_changed",
            "something has changed since the proposal was made, so it would no longer do what the "
            "voters were shown",
            effects=schema.to_json(trial)["effects"],
        )
    return ExecuteProposal(view.proposal.number, with_spare(trial.gas_used), trial.preloads)


def _check_text(what: str, text: str, most: int) -> None:
    try:
        size = len(text.encode())
    except UnicodeError:
        raise Invalid("proposal_malformed", f"{what} is not valid UTF-8") from None
    if size > most:
        why = f"{what} has {size:,} bytes, but the limit is {most:,}"
        raise Invalid("proposal_malformed", why)
