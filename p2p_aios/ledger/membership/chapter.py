"""A chain that follows this chapter is closed: only its members validate and contribute.

The first members are those that have a place when the chapter begins: at genesis, the founding
validators. More than 2/3 of the committee's weight admit or remove an account. That is the weight
which makes a block final, so a smaller part cannot choose who will vote after it.

A removed account leaves its places as if it had retired. It loses no coins: it finishes the work
that it has, and then gets its bonds back. A validator keeps the seats that are already fixed.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Final

from p2p_aios.errors import Invalid
from p2p_aios.ledger import weights
from p2p_aios.ledger.chapter import Chapter, Rule, Situation
from p2p_aios.ledger.compute.records import WORKER_INDEX, WORKERS
from p2p_aios.ledger.compute.workers import retire_worker
from p2p_aios.ledger.environment import Environment, epoch_of
from p2p_aios.ledger.membership.queries import QUERIES
from p2p_aios.ledger.membership.records import (
    MEMBERS,
    MEMBERS_MAX,
    OPEN_VOTES,
    OPEN_VOTES_MAX,
    VOTE_EPOCHS,
    MemberIndex,
    MembershipVote,
    OpenVotes,
    votes_of,
)
from p2p_aios.ledger.registry.backing import (
    NOTHING,
    back_validator,
    contribution_of,
    represented_by,
)
from p2p_aios.ledger.registry.records import COMMITTEES, VALIDATOR_INDEX, VALIDATORS, epoch_key
from p2p_aios.ledger.registry.registration import retire_validator
from p2p_aios.ledger.shares.records import CONTRIBUTIONS
from p2p_aios.ledger.state import State
from p2p_aios.ledger.storage.providers import withdraw_storage
from p2p_aios.ledger.storage.records import PROVIDER_INDEX, PROVIDERS
from p2p_aios.types.committee import Member, is_quorum
from p2p_aios.types.compute import RetireWorker
from p2p_aios.types.membership import (
    DecideMembership,
    MemberAdmitted,
    MemberRemoved,
    MembershipSupported,
)
from p2p_aios.types.registry import BackValidator, RetireValidator
from p2p_aios.types.storage import WithdrawStorage
from p2p_aios.units import Address, Epoch


def check_voter(state: State, epoch: int, sender: Address) -> tuple[Member, ...]:
    """Returns the committee. Raises Invalid(`not_in_committee`)."""
    seated = state.require(COMMITTEES, epoch_key(epoch)).members
    if all(each.address != sender for each in seated) or not state.require(MEMBERS).has(sender):
        raise Invalid(
            "not_in_committee",
            "only validators with a seat can vote on members; sign with such a key",
        )
    return seated


def decide_membership(env: Environment, sender: Address, action: DecideMembership) -> None:
    """Count the sender's votes, and carry out what has a quorum.

    Raises Invalid: `not_in_committee`, `too_many_members`, `last_validator`;
    Unavailable(`too_many_departures`).
    """
    state, epoch = env.state, env.context.epoch
    seated = check_voter(state, epoch, sender)
    members = state.require(MEMBERS)
    named = sorted(set(action.accounts))
    changing = [account for account in named if members.has(account) != action.is_admitted]
    last = Epoch(epoch + VOTE_EPOCHS)
    added = [MembershipVote(account, action.is_admitted, last) for account in changing]
    _replace_votes(env, sender, named, added)
    env.events.extend(MembershipSupported(sender, each, action.is_admitted) for each in changing)
    support = dict.fromkeys(changing, 0)
    for voter in seated:
        for vote in votes_of(state, voter.address, epoch):
            if vote.account in support and vote.is_admitted == action.is_admitted:
                support[vote.account] += voter.weight
    total = sum(voter.weight for voter in seated)
    decided = [account for account in changing if is_quorum(support[account], total)]
    if not decided:
        return
    for voter in seated:
        _replace_votes(env, voter.address, decided, ())
    (admit_members if action.is_admitted else _remove)(env, decided)


def _replace_votes(
    env: Environment, voter: Address, accounts: Iterable[Address], added: Sequence[MembershipVote]
) -> None:
    """Drop the voter's votes on these accounts, and add others."""
    dropped = set(accounts)
    before = votes_of(env.state, voter, env.context.epoch)
    votes = (*(vote for vote in before if vote.account not in dropped), *added)[-OPEN_VOTES_MAX:]
    if votes != before:
        env.state.put(OPEN_VOTES, voter, OpenVotes(votes) if votes else None)


def check_room(state: State, count: int) -> None:
    if len(state.require(MEMBERS).accounts) + count > MEMBERS_MAX:
        raise Invalid(
            "too_many_members", f"a network has at most {MEMBERS_MAX} members; remove others first"
        )


def admit_members(env: Environment, accounts: Sequence[Address]) -> None:
    check_room(env.state, len(accounts))
    members = sorted((*env.state.require(MEMBERS).accounts, *accounts))
    env.state.put(MEMBERS, b"", MemberIndex(tuple(members)))
    env.events.extend(map(MemberAdmitted, accounts))


def _remove(env: Environment, accounts: Sequence[Address]) -> None:
    state, removed = env.state, set(accounts)
    left = tuple(each for each in state.require(MEMBERS).accounts if each not in removed)
    state.put(MEMBERS, b"", MemberIndex(left))
    for account in accounts:
        env.events.append(MemberRemoved(account))
        # Open votes were cast for the network that has now removed their validator.
        state.put(OPEN_VOTES, account, None)
        if (validator := state.get(VALIDATORS, account)) and validator.is_active:
            retire_validator(env, account, RetireValidator())
            _forget_backing(state, account)
        if represented_by(state, account) is not None:
            back_validator(env, account, BackValidator(None))
        if (worker := state.get(WORKERS, account)) and worker.kinds:
            retire_worker(env, account, RetireWorker())
        if (provider := state.get(PROVIDERS, account)) and not provider.is_leaving:
            withdraw_storage(env, account, WithdrawStorage())


def _forget_backing(state: State, validator: Address) -> None:
    """Whom it backed before it registered has lost its influence already, at that time."""
    cleared = replace(contribution_of(state, validator), backed=None)
    state.put(CONTRIBUTIONS, validator, None if cleared == NOTHING else cleared)


def _first_members(state: State) -> None:
    workers, providers = state.get(WORKER_INDEX), state.get(PROVIDER_INDEX)
    accounts = {
        *state.require(VALIDATOR_INDEX).addresses,
        *(place.address for place in (workers.places if workers else ())),
        *(place.address for place in (providers.active if providers else ())),
    }
    state.put(MEMBERS, b"", MemberIndex(tuple(sorted(accounts))))


def check_seat(here: Situation, sender: Address, _: object) -> None:
    check_voter(here.state, epoch_of(here.next_height, here.params), sender)


def _weight(action: DecideMembership) -> int:
    """An admission changes one index. A removal goes through one for each place, too."""
    each = weights.SEAT if action.is_admitted else weights.INDEX // 2
    return 3 * weights.INDEX + each * len(action.accounts)


MEMBERSHIP: Final = Chapter(
    "membership",
    version=1,
    schema=2,
    rules=(Rule(DecideMembership, decide_membership, check=check_seat, weight=_weight),),
    admits=lambda state, account: state.require(MEMBERS).has(account),
    events=(MembershipSupported, MemberAdmitted, MemberRemoved),
    tables=(MEMBERS, OPEN_VOTES),
    first_records=_first_members,
    queries=QUERIES,
)
