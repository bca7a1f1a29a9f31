"""Casts and counts votes, applies certificates, and enters new views."""

from p2p_aios.consensus.committee import is_blocking, verify_certificate, verify_vote
from p2p_aios.consensus.events import Now, Refused
from p2p_aios.consensus.evidence import report_evidence, search_certificate
from p2p_aios.consensus.instance import VIEWS_AHEAD_MAX, Instance
from p2p_aios.consensus.listening import take_back, tell_listening
from p2p_aios.consensus.pacing import REBROADCAST_MS
from p2p_aios.consensus.records import Silenced
from p2p_aios.consensus.view import ViewState
from p2p_aios.errors import Invalid, invariant
from p2p_aios.types.vote import Ballot, Certificate, Seat, Vote, VoteKind, ballot_digest
from p2p_aios.units import ZERO_HASH, Address, Hash, View


def sign_vote(x: Instance, kind: VoteKind, view: View, block: Hash) -> Vote | None:
    """Sign a vote and add it to the journal. Returns None if the rules forbid it. Does not send
    it."""
    if not x.may_sign(view) or x.seat is None or view <= x.settled_view or view < x.floor:
        return None
    round_ = x.round(view)
    ballot = Ballot(kind, x.epoch, view, block)
    if round_.vote_of(kind, x.seat) is not None:
        return None
    digest = ballot_digest(x.identity.chain_id, ballot)
    vote = Vote(ballot, x.seat, x.identity.keys.sign_digest(digest))
    if round_.conflicting(vote) is not None:
        return None
    x.out.persist(vote)
    return vote


def cast_vote(x: Instance, kind: VoteKind, view: View, block: Hash, now: Now) -> bool:
    """Sign a vote, send it to all members, and count it. Returns False if the rules forbid it."""
    vote = sign_vote(x, kind, view, block)
    if vote is None:
        return False
    x.out.send(x.others, vote)
    count_vote(x, vote, now)
    return True


def count_vote(x: Instance, vote: Vote, now: Now) -> None:
    """Count a checked vote."""
    certificate = x.round(vote.ballot.view).add(vote, x.roster)
    if certificate is not None:
        accept_certificate(x, certificate, now)


def is_decided(x: Instance, ballot: Ballot) -> bool:
    """Whether a further vote or certificate for this ballot would change nothing."""
    if ballot.view <= x.settled_view or ballot.view < x.floor:
        return True
    round_ = x.rounds.get(ballot.view)
    return round_ is not None and ballot.kind in round_.certificates


def receive_vote(x: Instance, seat: Seat, vote: Vote, now: Now) -> None:
    """Handle a vote, which must come from its own voter. If it changes nothing, its signature is
    not checked."""
    view = vote.ballot.view
    if vote.seat == x.seat:
        take_back(x, seat, vote)
        return
    if vote.seat != seat:
        x.out.emit(Refused(x.address(seat), "vote_relayed"))
        return
    if not x.floor <= view <= x.view + VIEWS_AHEAD_MAX:
        return
    round_ = x.rounds.get(view)
    held = round_.conflicting(vote) if round_ is not None else None
    is_known = round_ is not None and round_.vote_of(vote.ballot.kind, seat) is not None
    if held is None and (is_known or is_decided(x, vote.ballot)):
        return
    if held is not None and seat in x.reported:
        return
    try:
        verify_vote(x.roster.committee, x.identity.chain_id, vote)
    except Invalid as error:
        x.out.emit(Refused(x.address(seat), error.code))
        return
    if held is not None:
        report_evidence(x, held, vote)
    else:
        count_vote(x, vote, now)


def receive_certificate(x: Instance, seat: Seat, certificate: Certificate, now: Now) -> None:
    """Handle a certificate. If its view is decided, it is dropped before its signatures are
    checked."""
    ballot = certificate.ballot
    search_certificate(x, certificate)
    if is_decided(x, ballot):
        if ballot.view in x.rounds:
            x.rounds[ballot.view].show(ballot.kind, seat)
        return
    try:
        verify_certificate(x.roster.committee, x.identity.chain_id, certificate)
    except Invalid as error:
        x.out.emit(Refused(x.address(seat), error.code))
        return
    silence_if_forgotten(x, certificate)
    x.round(ballot.view).show(ballot.kind, seat)
    accept_certificate(x, certificate, now)


def silence_if_forgotten(x: Instance, certificate: Certificate) -> None:
    """Look for a vote of ours in a valid certificate for a ballot that is not decided yet."""
    # The certificate has our signature, but we do not know this vote. Either the journal is out of
    # date, or another process signs with our key. So that we cannot contradict ourselves, we sign
    # nothing more in this epoch.
    if not x.may_sign(certificate.ballot.view) or x.seat not in certificate.seats:
        return
    if not x.has_own(certificate.ballot.kind, certificate.ballot.view):
        x.is_silenced = True
        x.out.persist(Silenced(x.epoch))


def accept_certificate(x: Instance, certificate: Certificate, now: Now) -> None:
    """Apply a valid certificate for a ballot that is not decided yet."""
    ballot = certificate.ballot
    round_ = x.round(ballot.view)
    clash = round_.certified()
    invariant(
        ballot.kind is VoteKind.NULLIFY or clash in (None, ballot.block),
        "two blocks notarized in one view: more than a third of the weight is dishonest",
    )
    excluded = {VoteKind.NULLIFY: VoteKind.FINALIZE, VoteKind.FINALIZE: VoteKind.NULLIFY}
    invariant(
        excluded.get(ballot.kind) not in round_.certificates,
        "a view both finalized and nullified: more than a third of the weight is dishonest",
    )
    round_.certificates[ballot.kind] = certificate
    if ballot.kind is not VoteKind.FINALIZE:
        # A finalization is stored together with its blocks. If it is lost before that, we have
        # still not forgotten any vote of ours.
        x.out.persist(certificate)
    tell_certificate(x, round_, certificate)
    match ballot.kind:
        case VoteKind.NOTARIZE:
            x.certified_view = max(x.certified_view, ballot.view)
        case VoteKind.NULLIFY:
            x.nullified += ballot.view >= x.view
        case VoteKind.FINALIZE:
            x.certified_view = max(x.certified_view, ballot.view)
            x.finalization = certificate
            x.nullified = 0
    if ballot.view >= x.view:
        enter_view(x, View(ballot.view + 1), now)
    if ballot.kind is VoteKind.NOTARIZE:
        finalize_notarized(x, round_, now)


def finalize_notarized(x: Instance, round_: ViewState, now: Now) -> None:
    """Vote to finalize a notarized view, unless it is nullified or we voted to nullify it."""
    block = round_.certified()
    if block is not None and not round_.is_nullified():
        cast_vote(x, VoteKind.FINALIZE, round_.view, block, now)


def tell_certificate(x: Instance, round_: ViewState, certificate: Certificate) -> None:
    """Send a certificate to the members that have not sent it to us."""
    kind = certificate.ballot.kind
    ignorant = [
        address
        for address in x.others
        if (seat := x.roster.seat_of(address)) is not None and not round_.has_shown(kind, seat)
    ]
    x.out.send(tuple(ignorant), certificate)


def enter_view(x: Instance, view: View, now: Now) -> None:
    x.view = view
    x.entered_ms = now.monotonic_ms
    x.rebroadcast_ms = now.monotonic_ms + x.identity.params.block_interval_ms + REBROADCAST_MS
    x.construction = None
    for seat in x.unheard:
        x.unheard[seat] += 1
    x.prune()
    x.candidates.evict(
        block for round_ in x.rounds.values() if (block := round_.certified()) is not None
    )


def nullify_if_due(x: Instance, now: Now) -> bool:
    """Vote to nullify the current view if it is useless to wait longer."""
    round_ = x.rounds.get(x.view)
    if not x.may_sign(x.view) or x.has_own(VoteKind.NULLIFY, x.view):
        return False
    if not _is_time_up(x, round_, now):
        return False
    return cast_vote(x, VoteKind.NULLIFY, x.view, ZERO_HASH, now)


def _is_time_up(x: Instance, round_: ViewState | None, now: Now) -> bool:
    waited_ms = now.monotonic_ms - x.patience_from_ms(now)
    if waited_ms >= 3 * x.delta_ms():
        return True
    if round_ is not None and (round_.is_refused or _is_hopeless(x, round_)):
        return True
    if round_ is not None and round_.proposal is not None:
        return False
    return x.is_leader_silent() or waited_ms >= 2 * x.delta_ms()


def _is_hopeless(x: Instance, round_: ViewState) -> bool:
    """Whether the view can no longer become final. Then we nullify it at once instead of
    waiting."""
    # Members that have nullified the view cannot finalize it.
    nullifying = x.roster.weight_of(list(round_.votes[VoteKind.NULLIFY]))
    # If the leader has proposed several blocks, each member notarizes only one of them.
    notarizing: dict[Hash, int] = {}
    for seat, vote in round_.votes[VoteKind.NOTARIZE].items():
        weight = notarizing.get(vote.ballot.block, 0) + x.roster.weight_of([seat])
        notarizing[vote.ballot.block] = weight
    lost = sum(notarizing.values()) - max(notarizing.values(), default=0)
    return is_blocking(max(nullifying, lost), x.roster.total)


def rebroadcast_if_due(x: Instance, now: Now) -> None:
    """Repeat messages that other members may have missed, at a limited rate."""
    if now.monotonic_ms < x.rebroadcast_ms:
        return
    x.rebroadcast_ms = now.monotonic_ms + REBROADCAST_MS
    before = x.rounds.get(View(x.view - 1))
    if before is not None:
        for certificate in before.certificates.values():
            tell_certificate(x, before, certificate)
    _repeat_votes(x, x.others)
    _repeat_proposal(x, x.others)
    tell_listening(x, x.others)


def greet(x: Instance, peer: Address) -> None:
    """Send a member that has connected again what it needs to reach our view."""
    before = x.rounds.get(View(x.view - 1))
    for certificate in before.certificates.values() if before is not None else ():
        x.out.send((peer,), certificate)
    _return_votes(x, peer)
    _repeat_votes(x, (peer,))
    _repeat_proposal(x, (peer,))
    tell_listening(x, (peer,))


def _return_votes(x: Instance, peer: Address) -> None:
    """Send a member its own newest votes, because it may have lost them."""
    seat = x.roster.seat_of(peer)
    for view in (x.view, View(x.view + 1)):
        round_ = x.rounds.get(view)
        if round_ is None or seat is None:
            continue
        for kind in VoteKind:
            if (vote := round_.vote_of(kind, seat)) is not None:
                x.out.send((peer,), vote)


def _repeat_votes(x: Instance, recipients: tuple[Address, ...]) -> None:
    repeated = (
        (x.view - 1, VoteKind.FINALIZE),
        (x.view, VoteKind.NOTARIZE),
        (x.view, VoteKind.NULLIFY),
    )
    for view, kind in repeated:
        round_ = x.rounds.get(View(view))
        vote = round_.vote_of(kind, x.seat) if round_ is not None and x.seat is not None else None
        if vote is not None:
            x.out.send(recipients, vote)


def _repeat_proposal(x: Instance, recipients: tuple[Address, ...]) -> None:
    round_ = x.rounds.get(x.view)
    if round_ is None or round_.proposal is None or round_.proposal.vote.seat != x.seat:
        return
    voted = round_.votes[VoteKind.NOTARIZE].keys() | round_.votes[VoteKind.NULLIFY].keys()
    waiting = tuple(peer for peer in recipients if x.roster.seat_of(peer) not in voted)
    x.out.send(waiting, round_.proposal)
