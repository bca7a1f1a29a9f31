"""What a validator does while it does not know its own earlier votes (see `memory`)."""

from p2p_aios.consensus.committee import verify_vote
from p2p_aios.consensus.events import Refused
from p2p_aios.consensus.instance import Instance
from p2p_aios.consensus.memory import START
from p2p_aios.consensus.records import Forgotten, Position, Restored
from p2p_aios.errors import Invalid
from p2p_aios.types.block import Proposal
from p2p_aios.types.committee import is_quorum
from p2p_aios.types.message import CommitteeMessage, Listening
from p2p_aios.types.vote import Seat, Vote, VoteKind
from p2p_aios.units import Address, View


def tell_listening(x: Instance, recipients: tuple[Address, ...]) -> None:
    """If we do not know our earlier votes, tell others in which view we are.

    A new network begins when enough members send this message.
    """
    if x.memory.is_lost and x.seat is not None:
        x.out.send(recipients, Listening(x.epoch, x.view))


def hear(x: Instance, seat: Seat, message: CommitteeMessage) -> None:
    """Store in which view a member is. The message comes on its own stream, so no signature is
    needed."""
    match message:
        case Proposal(view=view) | Listening(view=view):
            pass
        # A finalize may be for a view that its sender left long ago.
        case Vote(ballot=ballot) if ballot.kind is not VoteKind.FINALIZE:
            view = ballot.view
        case _:
            return
    if x.memory.is_lost:
        x.memory.present[x.address(seat)] = x.epoch, view
    if not isinstance(message, Listening):
        x.memory.hear(x.address(seat), (x.epoch, view))


def take_back(x: Instance, seat: Seat, vote: Vote) -> None:
    """Store a vote of our own that another member has sent us, so that we do not contradict it."""
    round_ = x.rounds.get(vote.ballot.view)
    is_known = round_ is not None and round_.vote_of(vote.ballot.kind, vote.seat) is not None
    if not x.memory.is_lost or is_known or not x.floor <= vote.ballot.view <= View(x.view + 1):
        return
    try:
        verify_vote(x.roster.committee, x.identity.chain_id, vote)
    except Invalid as error:
        x.out.emit(Refused(x.address(seat), error.code))
        return
    x.round(vote.ballot.view).hold(vote)
    x.out.persist(vote)


def regain_if_due(x: Instance) -> None:
    """Start to sign when this is safe."""
    if not x.memory.is_lost or x.seat is None:
        return
    if x.memory.is_unused and _has_signed(x):
        x.memory.doubt()
        x.out.persist(Restored())
    if _is_beginning(x):
        regain(x, START)
        return
    reached = x.memory.reached(x.roster)
    if reached is None or _is_watching(x, reached):
        return
    epoch, view = reached
    if epoch < x.epoch:
        # The others may need our vote to leave view 1. An unused key can give it by `resuming`.
        if x.view > 1 or not x.memory.is_unused:
            regain(x, (x.epoch, View(1)))
    elif x.certified_view > view and _is_before_last(x):
        regain(x, (x.epoch, x.certified_view))


def regain(x: Instance, position: Position) -> None:
    """Sign in the views after `position`."""
    x.memory.regain(position)
    x.out.persist(Forgotten(*position))


def _has_signed(x: Instance) -> bool:
    """Whether we know of a signature of our key, in a certificate or in a vote that came back."""
    for view, round_ in x.rounds.items():
        if any(x.seat in certificate.seats for certificate in round_.certificates.values()):
            return True
        if any(x.has_own(kind, view) for kind in VoteKind):
            return True
    return False


def _is_watching(x: Instance, reached: Position) -> bool:
    """Whether a restored validator must still look for its original.

    The original may sign until the watch is over, so the members must be heard again after that.
    """
    watch = x.memory.watch
    if watch is None:
        return False
    was_over = watch.is_over
    for view, round_ in sorted(x.rounds.items()):
        position = x.epoch, view
        if position <= reached or not round_.certificates:
            continue
        is_turn = x.roster.leader(view) == x.seat
        has_proposed = is_turn and round_.certified() is not None
        if has_proposed or any(x.seat in held.seats for held in round_.certificates.values()):
            was_over &= not watch.note_signed(position)
        else:
            watch.note_unsigned(position, is_turn=is_turn)
    if watch.is_over and not was_over:
        x.memory.heard.clear()
    return not was_over


def _is_beginning(x: Instance) -> bool:
    """Whether we may take the network for new: members with a quorum of the weight know no
    certificate, and nothing shows that we have lost a journal."""
    if x.memory.watch is not None:
        return False
    if len(x.roster.committee.members) == 1:
        return True  # nobody else ever got a vote of ours
    if x.identity.has_had_journal and not x.memory.is_unused:
        return False
    if x.epoch > 0 or x.view > 1 or x.candidates.tip.height > 0:
        return False
    return is_quorum_here(x)


def is_quorum_here(x: Instance) -> bool:
    """Whether members with a quorum of the weight, ourselves included, are in our view."""
    here = x.epoch, x.view
    there = [x.roster.seat_of(m) for m, place in x.memory.present.items() if place == here]
    seats = [seat for seat in (x.seat, *there) if seat is not None]
    return is_quorum(x.roster.weight_of(seats), x.roster.total)


def _is_before_last(x: Instance) -> bool:
    """Whether the newest certified block is here, and is not the last one of the epoch."""
    height = x.candidates.height(x.newest_certified())
    return height is not None and height < x.last_height
