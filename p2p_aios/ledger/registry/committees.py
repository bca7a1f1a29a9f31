"""The committee of each epoch.

The end of epoch e fixes the members of epoch e + 2. The end of epoch e + 1 fixes its seed.

The validators with the most influence get seats, if they have at least 1/256 of it all. Small
committees also admit validators with less, so that four seats are taken. The influence of a
validator that is away does not count (`ledger.registry.absence`).
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.registry.records import (
    CHAIN,
    COMMITTEES,
    VALIDATOR_INDEX,
    VALIDATORS,
    Validator,
    epoch_key,
)
from p2p_aios.ledger.state import State
from p2p_aios.params import Params
from p2p_aios.types.committee import Committee, Member
from p2p_aios.units import ZERO_HASH, Epoch, Sum

CAPPED_SEATS_MIN: Final = 4
"""In a committee with at least this many seats, no seat has more than 30 % of the weight."""
SEAT_DIVISOR: Final = 256
"""A seat needs at least one part in so many of all influence, unless there are free seats below
`CAPPED_SEATS_MIN`."""
ABSENT_DIVISOR: Final = 3
"""At most one part in so many of all influence is left out because its validators are away.
Otherwise, whoever can keep others off the network could do so with one third after the other, and
in the end have a small rest and the whole chain."""
WEIGHT_SUM: Final = 10_000
"""Weights before the limit of 30 % add up to this, apart from rounding."""


def elect(validators: Sequence[Validator], seats_max: int) -> tuple[Member, ...]:
    """The members of a committee, ascending by address.

    validators: at least one.
    """
    ranked = sorted(_without_absent(validators), key=lambda each: (-each.influence, each.address))
    total = sum(each.influence for each in ranked)
    strong = sum(each.influence * SEAT_DIVISOR >= total for each in ranked) if total else 0
    seated = ranked[: min(seats_max, max(strong, CAPPED_SEATS_MIN))]
    ordered = sorted(seated, key=lambda each: each.address)
    shares = [max(1, each.influence * WEIGHT_SUM // max(total, 1)) for each in ordered]
    return tuple(
        Member(each.address, each.public_key, each.peer_id, weight)
        for each, weight in zip(ordered, cap_weights(shares), strict=True)
    )


def _without_absent(validators: Sequence[Validator]) -> list[Validator]:
    """The validators. Those that are away have no influence, those with the least first."""
    total, left_out = sum(each.influence for each in validators), 0
    counted = [each for each in validators if not each.is_away]
    absent = (each for each in validators if each.is_away)
    for each in sorted(absent, key=lambda each: (each.influence, each.address)):
        is_left_out = ABSENT_DIVISOR * (left_out + each.influence) <= total
        left_out += each.influence
        counted.append(replace(each, influence=Sum(0)) if is_left_out else each)
    return counted


def cap_weights(influences: Sequence[int]) -> tuple[int, ...]:
    """Voting weights from influences, in the same order.

    With four or more seats, no seat gets more than 30 % of the total. The k largest influences are
    reduced to floor(3 * rest / (10 - 3k)), where rest is the sum of all others. k is the smallest
    number, at most 3, for which this is enough.
    """
    if len(influences) < CAPPED_SEATS_MIN:
        return tuple(influences)
    ordered = sorted(influences, reverse=True)
    for capped in range(CAPPED_SEATS_MIN):
        cap = 3 * sum(ordered[capped:]) // (10 - 3 * capped)
        if ordered[capped] <= cap:
            break
    # For k = 3 the limit is three times the rest, so the loop always ends with `break`.
    return tuple(min(influence, cap) for influence in influences)


def registered_validators(state: State) -> tuple[Validator, ...]:
    """All active validators, ascending by address."""
    index = state.require(VALIDATOR_INDEX)
    return tuple(state.require(VALIDATORS, address) for address in index.addresses)


def turn_committees(env: Environment) -> None:
    """In the last block of epoch e, fix the members of e + 2 and the seed of e + 1.

    Also removes the committee that is no longer needed.
    """
    state, epoch = env.state, env.context.epoch
    if epoch > 0:
        # The seeds of epochs 0 and 1 come from genesis.
        upcoming = state.require(COMMITTEES, epoch_key(epoch + 1))
        seeded = replace(upcoming, seed=state.require(CHAIN).mix)
        state.put(COMMITTEES, epoch_key(epoch + 1), seeded)
    members = elect(registered_validators(state), env.context.params.committee_seats_max)
    decided = Committee(Epoch(epoch + 2), members, ZERO_HASH)
    state.put(COMMITTEES, epoch_key(epoch + 2), decided)
    stale = epoch - kept_epochs(env.context.params)
    if stale >= 0:
        state.put(COMMITTEES, epoch_key(stale), None)


def kept_epochs(params: Params) -> int:
    """For how many epochs old committees stay in the state.

    They are needed for evidence, and for the panels of rounds that are not settled yet.
    """
    panel_epochs = -(-params.window_blocks_max // params.epoch_blocks) + 1
    return max(params.evidence_epochs, panel_epochs)
