"""Passes incoming messages on, depending on their epoch and their sender.

Members do not finish an epoch at exactly the same time, and a member may be offline for hours. So
messages for the next epoch are kept. A member that is behind gets the newest finalization. If a
member is ahead, we catch up. Nothing is checked at this point, so there are limits per peer and
second.
"""

from collections import deque
from typing import Final, assert_never

from p2p_aios.consensus.events import CatchUp, Now
from p2p_aios.consensus.fetching import answer_blocks, answer_certificates, receive_backfill
from p2p_aios.consensus.inquiries import Allowance
from p2p_aios.consensus.instance import Instance
from p2p_aios.consensus.listening import hear
from p2p_aios.consensus.proposals import receive_proposal
from p2p_aios.consensus.voting import greet, receive_certificate, receive_vote
from p2p_aios.types.block import Proposal
from p2p_aios.types.message import (
    Backfill,
    CommitteeMessage,
    Listening,
    RequestBlocks,
    RequestCertificates,
)
from p2p_aios.types.vote import Certificate, Seat, Vote, VoteKind
from p2p_aios.units import Address, Epoch

REMINDERS_MAX: Final = 2
"""Largest number of certificates that we send without a request, and of hints to catch up that we
follow, per peer and second."""
STALE_VIEWS: Final = 2
"""If a vote is this number of views behind, the reason is not a slow stream: its sender is
stuck."""

MessageOfEpoch = Proposal | Vote | Certificate | RequestCertificates | Listening
EARLY_MESSAGES_MAX: Final = 16
"""Messages per peer. The newest ones are kept."""
EARLY_PROPOSALS_MAX: Final = 1
"""Proposals per peer. The oldest one is kept, because the epoch begins with it."""
EARLY_PEERS_MAX: Final = 128
"""Number of peers: the members of two committees."""


class Reception:
    """Passes messages of peers to the instance of the current epoch."""

    def __init__(self, previous: Certificate | None) -> None:
        self.previous = previous
        """Certificate that finalizes the last block before the current epoch."""
        self._early = EarlyMessages()
        self._answers = Allowance()
        self._reminders = Allowance(REMINDERS_MAX)

    def receive(self, x: Instance, peer: Address, message: CommitteeMessage, now: Now) -> None:
        if peer == x.identity.keys.address:
            return
        match message:
            case RequestBlocks():
                if self._answers.take(peer, now.monotonic_ms):
                    answer_blocks(x, peer, message)
            case Backfill():
                _take_blocks(x, peer, message)
            case Proposal() | Vote() | Certificate() | RequestCertificates() | Listening():
                self._receive_of_epoch(x, peer, message, now)
            case _:
                assert_never(message)

    def receive_early(self, x: Instance, now: Now) -> None:
        """Handle the messages for this epoch that arrived before it began."""
        for peer, message in self._early.take_all():
            self.receive(x, peer, message, now)

    def greet(self, x: Instance, peer: Address) -> None:
        """Send a member that has connected again what it needs to reach our view."""
        if x.roster.seat_of(peer) is None or x.view == 0:
            return
        if x.is_finished and x.finalization is not None:
            x.out.send((peer,), x.finalization)
        else:
            greet(x, peer)

    def _receive_of_epoch(
        self, x: Instance, peer: Address, message: MessageOfEpoch, now: Now
    ) -> None:
        epoch = _epoch_of(message)
        if epoch > x.epoch:
            self._keep(x, peer, message, epoch, now)
        elif epoch < x.epoch:
            if isinstance(message, Vote | RequestCertificates | Listening):
                self._remind(x, peer, self.previous, now)
        else:
            seat = x.roster.seat_of(peer)
            if seat is not None and x.view > 0:
                self._receive_current(x, peer, seat, message, now)

    def _receive_current(
        self, x: Instance, peer: Address, seat: Seat, message: MessageOfEpoch, now: Now
    ) -> None:
        if isinstance(message, Proposal | Vote):
            # Certificates do not count. Members that may not sign also send them, but cannot lead.
            x.unheard[seat] = 0
        hear(x, seat, message)
        match message:
            case Proposal() if message.view <= x.settled_view:
                _take_blocks(x, peer, Backfill((message.block,)))
            case Proposal():
                receive_proposal(x, seat, message, now)
            case Certificate():
                receive_certificate(x, seat, message, now)
            case RequestCertificates():
                if self._answers.take(peer, now.monotonic_ms):
                    answer_certificates(x, peer, message)
            case Vote():
                if x.is_finished or message.ballot.view + STALE_VIEWS < x.view:
                    self._remind(x, peer, x.finalization, now)
                receive_vote(x, seat, message, now)
            case Listening():
                if x.is_finished or message.view + STALE_VIEWS < x.view:
                    self._remind(x, peer, x.finalization, now)
            case _:
                assert_never(message)

    def _keep(
        self, x: Instance, peer: Address, message: MessageOfEpoch, epoch: Epoch, now: Now
    ) -> None:
        """Handle a message for a later epoch. It shows that the peer has finished this one."""
        if epoch == x.epoch + 1:
            self._early.put(peer, message)
        if x.is_finished or x.view == 0 or not self._reminders.take(peer, now.monotonic_ms):
            return
        is_final = isinstance(message, Certificate) and message.ballot.kind is VoteKind.FINALIZE
        if epoch > x.epoch + 1 or is_final:
            x.out.emit(CatchUp(peer))
        else:
            x.out.send((peer,), RequestCertificates(x.epoch, (x.view,)))

    def _remind(
        self, x: Instance, peer: Address, certificate: Certificate | None, now: Now
    ) -> None:
        """Send a finalization to a member that is behind."""
        if certificate is not None and self._reminders.take(peer, now.monotonic_ms):
            x.out.send((peer,), certificate)


def _take_blocks(x: Instance, peer: Address, backfill: Backfill) -> None:
    seat = x.roster.seat_of(peer)
    if seat is not None and x.view > 0:
        receive_backfill(x, seat, backfill)


def _epoch_of(message: MessageOfEpoch) -> Epoch:
    match message:
        case Proposal(vote=vote) | (Vote() as vote):
            return vote.ballot.epoch
        case Certificate(ballot=ballot):
            return ballot.epoch
        case RequestCertificates(epoch=epoch) | Listening(epoch=epoch):
            return epoch


class EarlyMessages:
    """A bounded store of unchecked messages.

    Some members finish an epoch a little earlier than others. Their messages are kept for the first
    views of the next epoch. The messages are not checked yet, so their number is limited.
    """

    def __init__(self) -> None:
        self._by_peer: dict[Address, deque[CommitteeMessage]] = {}

    def put(self, peer: Address, message: CommitteeMessage) -> None:
        if peer not in self._by_peer and len(self._by_peer) >= EARLY_PEERS_MAX:
            return
        kept = self._by_peer.setdefault(peer, deque(maxlen=EARLY_MESSAGES_MAX))
        is_large = isinstance(message, Proposal)
        if is_large and sum(isinstance(m, Proposal) for m in kept) >= EARLY_PROPOSALS_MAX:
            return
        kept.append(message)

    def take_all(self) -> list[tuple[Address, CommitteeMessage]]:
        """Remove and return all messages. Those of one peer keep their order."""
        taken = [(peer, m) for peer, kept in self._by_peer.items() for m in kept]
        self._by_peer.clear()
        return taken
