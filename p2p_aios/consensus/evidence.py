"""Finds contradicting votes that are signed with the same key.

Each validator sends its votes itself. So a dishonest one can send different votes to different
members, and each member sees only one of them. But the other vote becomes visible in a certificate.
"""

from p2p_aios.consensus.committee import verify_vote
from p2p_aios.consensus.events import EvidenceFound
from p2p_aios.consensus.instance import Instance
from p2p_aios.errors import Invalid
from p2p_aios.types.vote import Certificate, Vote


def report_evidence(x: Instance, first: Vote, second: Vote) -> None:
    """Report two checked votes of a seat that contradict each other, once per epoch."""
    if first.seat not in x.reported:
        x.reported.add(first.seat)
        x.out.emit(EvidenceFound(first, second))


def search_certificate(x: Instance, certificate: Certificate) -> None:
    """Look in a certificate for a vote that contradicts a known one.

    This checks at most one signature, so that certificates for decided views cost little.
    """
    round_ = x.rounds.get(certificate.ballot.view)
    if round_ is None or not round_.is_disputed(certificate.ballot):
        return
    for seat, signature in zip(certificate.seats, certificate.signatures, strict=False):
        vote = Vote(certificate.ballot, seat, signature)
        held = round_.conflicting(vote)
        if held is None or seat in x.reported or seat == x.seat:
            continue
        try:
            verify_vote(x.roster.committee, x.identity.chain_id, vote)
        except Invalid:
            return
        report_evidence(x, held, vote)
        return
