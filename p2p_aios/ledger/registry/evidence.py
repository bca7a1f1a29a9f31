"""Evidence of equivocation: two contradictory votes, signed with the same key."""

from dataclasses import replace

from p2p_aios.crypto.keys import is_signed
from p2p_aios.errors import Invalid
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.money.supply import add
from p2p_aios.ledger.registry.backing import forfeit_influence
from p2p_aios.ledger.registry.records import COMMITTEES, VALIDATORS, epoch_key
from p2p_aios.ledger.registry.registration import withdraw_place
from p2p_aios.types.committee import Member
from p2p_aios.types.registry import EvidenceRecorded, ReportEvidence
from p2p_aios.types.vote import Ballot, Vote, ballot_digest, is_conflict
from p2p_aios.units import Address, Amount


def report_evidence(env: Environment, _: Address, action: ReportEvidence) -> None:
    """Record a fault of the validator that signed both votes.

    Raises Invalid: `evidence_not_conflicting`, `evidence_expired`, `evidence_unknown_epoch`,
    `evidence_unknown_seat`, `evidence_signature_invalid`, `evidence_repeated`.
    """
    first, second = action.first, action.second
    if first.seat != second.seat or not is_conflict(first.ballot, second.ballot):
        raise Invalid(
            "evidence_not_conflicting",
            "these votes do not contradict each other: evidence is two different notarize votes, "
            "two different finalize votes, or a finalize and a nullify vote, all of the same seat, "
            "epoch and view",
        )
    member = _member(env, first)
    for vote in (first, second):
        digest = ballot_digest(env.context.chain_id, vote.ballot)
        if not is_signed(member.public_key, digest, vote.signature):
            raise Invalid(
                "evidence_signature_invalid", "a vote is not signed with the key of its seat"
            )
    _record_fault(env, member, first.ballot)


def _member(env: Environment, vote: Vote) -> Member:
    epoch, now = vote.ballot.epoch, env.context.epoch
    if epoch > now:
        raise Invalid("evidence_unknown_epoch", f"epoch {epoch} has not begun; this is {now}")
    if epoch + env.context.params.evidence_epochs < now:
        raise Invalid(
            "evidence_expired", f"votes of epoch {epoch} are too old for evidence in epoch {now}"
        )
    committee = env.state.require(COMMITTEES, epoch_key(epoch))
    if vote.seat >= len(committee.members):
        raise Invalid("evidence_unknown_seat", f"epoch {epoch} has no seat {vote.seat}")
    return committee.members[vote.seat]


def _record_fault(env: Environment, member: Member, ballot: Ballot) -> None:
    """The validator loses its bond, its influence, and its place for ever."""
    state, epoch = env.state, ballot.epoch
    validator = state.require(VALIDATORS, member.address)
    if epoch in validator.fault_epochs:
        raise Invalid("evidence_repeated", f"a fault in epoch {epoch} is already recorded")
    if validator.is_active:
        withdraw_place(state, validator)
        forfeit_influence(state, validator.address)
        validator = state.require(VALIDATORS, member.address)
    add(state, "reserve", validator.bond)
    oldest = env.context.epoch - env.context.params.evidence_epochs
    punishable = [e for e in validator.fault_epochs if e >= oldest]
    faulted = replace(
        validator,
        faults=validator.faults + 1,
        fault_epochs=tuple(sorted([*punishable, epoch])),
        bond=Amount(0),
    )
    state.put(VALIDATORS, member.address, faulted)
    env.events.append(EvidenceRecorded(member.address, epoch, validator.bond))
