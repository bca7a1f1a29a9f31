"""Starts the instance of an epoch: a new one, from the journal, or from a block that was
fetched."""

from collections.abc import Iterable

from p2p_aios.consensus.candidates import Candidates
from p2p_aios.consensus.committee import Roster
from p2p_aios.consensus.events import Now, StepOutputs
from p2p_aios.consensus.instance import Identity, Instance
from p2p_aios.consensus.listening import tell_listening
from p2p_aios.consensus.memory import Memory
from p2p_aios.consensus.records import (
    Forgotten,
    JournalRecord,
    Restored,
    Resumed,
    Silenced,
    position_of,
)
from p2p_aios.consensus.voting import enter_view, finalize_notarized
from p2p_aios.errors import invariant
from p2p_aios.types.block import Proposal
from p2p_aios.types.committee import Committee
from p2p_aios.types.vote import Certificate, Vote, VoteKind
from p2p_aios.units import Address, View


def begin_instance(
    identity: Identity,
    committee: Committee,
    candidates: Candidates,
    memory: Memory,
    out: StepOutputs,
    down: set[Address],
) -> Instance:
    """Create the instance for the committee's epoch from the tip alone. Its view is still 0."""
    roster = Roster(committee)
    seat = roster.seat_of(identity.keys.address)
    seats = range(len(committee.members))
    x = Instance(
        identity=identity,
        roster=roster,
        candidates=candidates,
        base=candidates.tip.block,
        out=out,
        down=down,
        seat=seat,
        memory=memory,
        unheard={other: 0 for other in seats if other != seat},
    )
    certificate = candidates.tip.certificate
    if certificate is not None and certificate.ballot.epoch == x.epoch:
        _restore_certificate(x, certificate)
    return x


def restore_records(x: Instance, records: Iterable[JournalRecord]) -> None:
    """Replay the records of this epoch. We trust our own journal, so no signature is checked."""
    for record in records:
        epoch, view = position_of(record)
        if epoch != x.epoch or view <= x.settled_view:
            continue
        match record:
            case Silenced():
                x.is_silenced = True
            case Certificate():
                _restore_certificate(x, record)
            case Vote():
                _restore_vote(x, record)
            case Proposal():
                _restore_proposal(x, record)
            case Forgotten() | Restored() | Resumed():
                pass  # `memory` has read it


def resume(x: Instance, now: Now) -> None:
    """Enter the view in which the journal ends, and cast votes that are missing because of a
    crash."""
    certified = [view for view, round_ in x.rounds.items() if round_.certificates]
    own = [v for v in x.rounds if any(x.has_own(kind, v) for kind in VoteKind)]
    view = max([View(v + 1) for v in certified] + own, default=View(1))
    enter_view(x, max(view, View(1)), now)
    tell_listening(x, x.others)
    for round_ in [x.rounds[v] for v in sorted(x.rounds) if v > x.settled_view]:
        finalize_notarized(x, round_, now)


def _restore_certificate(x: Instance, certificate: Certificate) -> None:
    ballot = certificate.ballot
    x.round(ballot.view).certificates[ballot.kind] = certificate
    if ballot.kind is not VoteKind.NULLIFY:
        x.certified_view = max(x.certified_view, ballot.view)
    if ballot.kind is VoteKind.FINALIZE:
        x.finalization = certificate


def _restore_vote(x: Instance, vote: Vote) -> None:
    if vote.seat != x.seat:
        return
    round_ = x.round(vote.ballot.view)
    invariant(
        round_.conflicting(vote) is None,
        "the journal has no two votes of ours that contradict each other",
    )
    round_.hold(vote)


def _restore_proposal(x: Instance, proposal: Proposal) -> None:
    round_ = x.round(proposal.view)
    round_.proposal = proposal
    round_.hold(proposal.vote)
    x.candidates.add(proposal.block, proposal.vote.ballot.block)
