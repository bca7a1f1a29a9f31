"""The states of a proposal, as in OpenZeppelin's Governor with a timelock.

    pending ─ active ─ queued ─ ready ─ executed
       │         │                └──── expired
       │         └──── defeated
       └─ cancelled

The state follows from the votes and the height, so no block has to go through the proposals.

Deviations: a proposal that has succeeded is queued at once, without a transaction. The snapshot is
taken when the proposal is made, not when its vote begins. And not only a late quorum extends the
vote, but also a late turn of the result.
"""

from dataclasses import replace
from enum import IntEnum

from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.governance.records import Poll
from p2p_aios.types.governance import GovernanceParameters, Support
from p2p_aios.units import Height


class ProposalState(IntEnum):
    PENDING = 1
    """The vote has not begun."""
    ACTIVE = 2
    CANCELLED = 3
    DEFEATED = 4
    """It had no quorum, or not more yes than no."""
    QUEUED = 5
    """It has succeeded, and waits for the end of its timelock."""
    READY = 6
    """Anybody can execute it."""
    EXPIRED = 7
    """It was not executed in time."""
    EXECUTED = 8


def open_poll(terms: GovernanceParameters, total: bytes, height: Height) -> Poll:
    start = height + terms.delay_blocks + 1
    return Poll(terms, total, Height(start), Height(start + terms.voting_blocks - 1))


def state_at(poll: Poll, height: int) -> ProposalState:
    """The state that a transaction finds in the block at `height`."""
    if poll.executed is not None:
        return ProposalState.EXECUTED
    if poll.is_cancelled:
        return ProposalState.CANCELLED
    if height <= poll.deadline:
        return ProposalState.PENDING if height < poll.start else ProposalState.ACTIVE
    if not is_passing(poll):
        return ProposalState.DEFEATED
    if height < ready_from(poll):
        return ProposalState.QUEUED
    return ProposalState.READY if height <= ready_until(poll) else ProposalState.EXPIRED


def check_reached(number: int, poll: Poll, wanted: ProposalState, height: int) -> None:
    """Raises Unavailable(`proposal_early`), Invalid(`proposal_closed`)."""
    reached = state_at(poll, height)
    if reached is wanted:
        return
    told = f"proposal {number} is {reached.name.lower()}"
    if reached is ProposalState.ACTIVE and not is_passing(poll):
        told += ", and not passing so far"
    if reached < wanted and reached not in (ProposalState.CANCELLED, ProposalState.DEFEATED):
        first = poll.start if wanted is ProposalState.ACTIVE else ready_from(poll)
        raise Unavailable("proposal_early", f"{told}; wait for block {first}", Trait.EARLY)
    late = {ProposalState.PENDING: "cancel it", ProposalState.ACTIVE: "vote"}
    raise Invalid("proposal_closed", f"{told}, so nobody can {late.get(wanted, 'execute it')} now")


def has_quorum(poll: Poll) -> bool:
    """A no does not count for it. Otherwise it could help a proposal to pass."""
    return poll.yes + poll.abstain >= poll.terms.quorum


def is_passing(poll: Poll) -> bool:
    return has_quorum(poll) and poll.yes > poll.no


def latest_deadline(poll: Poll) -> Height:
    return Height(poll.start + poll.terms.voting_blocks - 1 + poll.terms.extension_blocks)


def ready_from(poll: Poll) -> Height:
    return Height(poll.deadline + poll.terms.timelock_blocks + 1)


def ready_until(poll: Poll) -> Height:
    return Height(ready_from(poll) + poll.terms.grace_blocks - 1)


def with_vote(poll: Poll, support: Support, power: int, height: Height) -> Poll:
    counted = replace(
        poll,
        yes=poll.yes + (power if support is Support.YES else 0),
        no=poll.no + (power if support is Support.NO else 0),
        abstain=poll.abstain + (power if support is Support.ABSTAIN else 0),
    )
    if (has_quorum(counted), is_passing(counted)) == (has_quorum(poll), is_passing(poll)):
        return counted
    answered = min(height + poll.terms.extension_blocks, latest_deadline(poll))
    return replace(counted, deadline=Height(max(poll.deadline, answered)))
