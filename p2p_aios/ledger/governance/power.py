"""Who has how many votes: own influence, unless it is delegated, and that of all who delegate.

A proposal counts the power of the moment at which it was made. Nothing is copied for this. Instead,
before the power of an account changes for the first time after a proposal, it gets a checkpoint
with the old value. So power that is earned, or passed on, during a vote counts for nobody twice.

Inside a block, influence counts as it was before the block. `follow_influence` catches up at its
end, so the chapters that change influence need not know about the DAO. Delegation is not
transitive: a delegate cannot pass on what it has received.
"""

from bisect import bisect_left
from collections import Counter
from dataclasses import replace
from typing import Final

from p2p_aios.errors import Invalid
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.governance.records import (
    DAO,
    POWER_CHECKPOINTS,
    VOTERS,
    Dao,
    PowerCheckpoint,
    Voter,
    dao_of,
    voter_key,
)
from p2p_aios.ledger.shares.records import (
    CONTRIBUTIONS,
    FIRST_UNITS,
    INFLUENCE_UNITS,
    InfluenceUnits,
    read_influence,
)
from p2p_aios.ledger.shares.units import halvings_of
from p2p_aios.ledger.shares.view import Measure
from p2p_aios.ledger.state import State
from p2p_aios.types.governance import DelegateVotes, VotesDelegated
from p2p_aios.units import FIXED_ONE, Address, mul_div_floor

NEW_VOTER: Final = Voter()
DROPPED_MAX: Final = 2
"""Each new checkpoint removes up to so many that are no longer needed. So they do not pile up."""


def voter_of(state: State, address: Address) -> Voter:
    return state.get(VOTERS, address) or NEW_VOTER


def own_influence(state: State, address: Address) -> int:
    """In the units of epoch 0, as all influence in this module."""
    encoded = state.before(CONTRIBUTIONS, address)
    return read_influence(encoded) << halvings_of(_units_before(state), address)


def power_now(state: State, address: Address) -> int:
    voter = voter_of(state, address)
    own = own_influence(state, address) if voter.delegate is None else 0
    return own + int.from_bytes(voter.received)


def power_at(state: State, address: Address, proposal: int) -> int:
    """When this proposal was made. It is right only while its vote has not ended."""
    voter = voter_of(state, address)

    def checkpoint(number: int) -> PowerCheckpoint:
        return state.require(POWER_CHECKPOINTS, voter_key(address, number))

    numbers = range(voter.end)
    place = bisect_left(numbers, proposal, voter.first, key=lambda at: checkpoint(at).proposal)
    if place == voter.end:
        return power_now(state, address)
    return int.from_bytes(checkpoint(place).power)


def share_of(influence: int, total: bytes) -> int:
    """As `VotingPower`."""
    return min(FIXED_ONE, mul_div_floor(influence, FIXED_ONE, int.from_bytes(total) or 1))


def check_delegation(state: State, sender: Address, action: DelegateVotes) -> Address | None:
    """Returns the new delegate. Raises Invalid(`delegation_unchanged`)."""
    delegate = None if action.delegate == sender else action.delegate
    if delegate == voter_of(state, sender).delegate:
        raise Invalid("delegation_unchanged", "the sender's influence already votes like this")
    return delegate


def delegate_votes(env: Environment, sender: Address, action: DelegateVotes) -> None:
    """Raises as `check_delegation`."""
    state = env.state
    delegate, own = check_delegation(state, sender, action), own_influence(state, sender)
    _keep_power(env, sender)
    voter = voter_of(state, sender)
    state.put(VOTERS, sender, replace(voter, delegate=delegate))
    for address, change in ((voter.delegate, -own), (delegate, own)):
        if address is not None and own:
            _receive(env, address, change)
    env.events.append(VotesDelegated(sender, delegate))


def count_total(env: Environment) -> None:
    """In the first block of the chapter, take the sum of all influence from its trie."""
    if env.state.get(DAO) is None:
        total = env.shares.total(Measure.INFLUENCE) << halvings_of(_units_before(env.state))
        env.state.put(DAO, b"", Dao(_encode(total)))


def follow_influence(env: Environment) -> None:
    """After all else in a block: pass what it has changed on to delegates, and to the total."""
    state, total = env.state, 0
    old_units, units = _units_before(state), state.get(INFLUENCE_UNITS) or FIRST_UNITS
    gains: Counter[Address] = Counter()
    for key in state.written(CONTRIBUTIONS):
        address = Address(key)
        before = read_influence(state.before(CONTRIBUTIONS, key)) << halvings_of(old_units, address)
        record = state.peek(CONTRIBUTIONS, key)
        after = read_influence(record) << halvings_of(units, address)
        if after == before:
            continue
        total += after - before
        if (delegate := voter_of(state, address).delegate) is None:
            _keep_power(env, address)
        else:
            gains[delegate] += after - before
    for delegate, gain in gains.items():
        _receive(env, delegate, gain)
    if total:
        dao = dao_of(state)
        state.put(DAO, b"", replace(dao, total=_add(dao.total, total)))


def _receive(env: Environment, delegate: Address, change: int) -> None:
    _keep_power(env, delegate)
    voter = voter_of(env.state, delegate)
    env.state.put(VOTERS, delegate, replace(voter, received=_add(voter.received, change)))


def _keep_power(env: Environment, address: Address) -> None:
    """Call this before the power of an account changes."""
    state, dao, height = env.state, dao_of(env.state), env.context.height
    if height > dao.voting_until:
        return
    voter = voter_of(state, address)
    first, end = voter.first, voter.end
    if first < end:
        newest = state.require(POWER_CHECKPOINTS, voter_key(address, end - 1))
        if newest.proposal == dao.proposals:
            return
    for number in range(first, min(end, first + DROPPED_MAX)):
        if state.require(POWER_CHECKPOINTS, voter_key(address, number)).until < height:
            state.put(POWER_CHECKPOINTS, voter_key(address, number), None)
            first = number + 1
    kept = PowerCheckpoint(dao.proposals, _encode(power_now(state, address)), dao.voting_until)
    state.put(POWER_CHECKPOINTS, voter_key(address, end), kept)
    state.put(VOTERS, address, Voter(voter.delegate, voter.received, first, end + 1))


def _units_before(state: State) -> InfluenceUnits:
    encoded = state.before(INFLUENCE_UNITS, b"")
    return FIRST_UNITS if encoded is None else INFLUENCE_UNITS.decode(encoded)


def _add(influence: bytes, change: int) -> bytes:
    return _encode(max(0, int.from_bytes(influence) + change))


def _encode(influence: int) -> bytes:
    return influence.to_bytes((influence.bit_length() + 7) // 8)
