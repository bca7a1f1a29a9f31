"""The panel of a round: the committee of the epoch in which INSPECT opened.

Its members inspect the updates (`inspection`), seal their results (`sealing`) and publish them
(`attestation`). Each step needs members with more than 2/3 of the weight.

The transactions of the panel are free, and each member can send one for each step. A late one has
no effect, but it is valid. Otherwise it would block the later transactions of its sender.
"""

from collections.abc import Iterable
from dataclasses import replace

from p2p_aios.errors import Invalid
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.learning.records import LearningRound
from p2p_aios.ledger.registry.records import COMMITTEES, VALIDATORS, epoch_key
from p2p_aios.ledger.scores.formula import DEFAULT_WORK
from p2p_aios.ledger.scores.scoring import judge_work
from p2p_aios.ledger.state import State
from p2p_aios.types.committee import is_quorum
from p2p_aios.types.contribution import Kind
from p2p_aios.types.learning_events import AttestationRefused
from p2p_aios.units import Address


def panel_weights(state: State, learning_round: LearningRound) -> dict[Address, int]:
    """Weight by validator. Empty before INSPECT, or if the committee is no longer in the state."""
    if learning_round.panel is None:
        return {}
    committee = state.get(COMMITTEES, epoch_key(learning_round.panel))
    return {member.address: member.weight for member in committee.members} if committee else {}


def is_agreed(weights: dict[Address, int], members: Iterable[Address]) -> bool:
    """Whether these members of the panel have more than 2/3 of its weight."""
    return is_quorum(sum(weights.get(member, 0) for member in members), sum(weights.values()))


def check_member(state: State, learning_round: LearningRound, sender: Address) -> None:
    """Raises Invalid(`not_on_panel`)."""
    if sender not in panel_weights(state, learning_round):
        raise Invalid("not_on_panel", "the sender has no seat on the panel of this round")


def record_wrong(
    env: Environment, learning_round: LearningRound, validator: Address, code: str
) -> None:
    """Record that a member's verdicts or result differ from what the panel has decided."""
    record = env.state.require(VALIDATORS, validator)
    wrong = replace(record, wrong_attestations=record.wrong_attestations + 1)
    env.state.put(VALIDATORS, validator, wrong)
    judge_work(env, validator, Kind.DECISIONS, DEFAULT_WORK, is_good=False)
    refused = AttestationRefused(learning_round.task, learning_round.number, validator, code)
    env.events.append(refused)
