"""Villains that sign only correct messages, but send them late, too often, or only to some members.

There can be no evidence against them. So the protocol must always tolerate them.
"""

from typing import Final

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.types.block import Proposal
from p2p_aios.types.message import Backfill, CommitteeMessage
from p2p_aios.types.vote import Certificate, Vote, VoteKind
from p2p_aios.units import Address
from testnet.lab.simulate.surroundings import Surroundings
from testnet.lab.simulate.validator import Villain

KEPT_MAX: Final = 400
"""Number of messages that a replayer keeps. A new one replaces a random old one."""
REPLAYS: Final = 2
"""Number of old messages that are sent with each new one."""
BRINK_MS: Final = (-40, -20, -10, 10)
"""Times relative to the time-out of the voters. With the delay of the network, messages arrive just
before or just after it."""


class Silent(Villain):
    """Stays connected, but sends nothing.

    Attacks the speed: members can notice this only by a time-out, and must not wait for a time-out
    each time.
    """

    def transmit(self, recipients: tuple[Address, ...], message: CommitteeMessage) -> None:
        del recipients, message


class Withholder(Villain):
    """Sends its block only to as many members as a quorum needs, and answers no requests.

    Attacks the backfill: members without a notarized block must get it from another voter.
    """

    def transmit(self, recipients: tuple[Address, ...], message: CommitteeMessage) -> None:
        match message:
            case Proposal():
                shown = self.world.dice.sample(recipients, max(1, len(recipients) * 2 // 3))
                self.say(tuple(shown), message)
            case Backfill():
                pass
            case Certificate() if len(recipients) == 1:
                pass
            case _:
                self.say(recipients, message)


class Replayer(Villain):
    """Repeats old messages much later: its own, and certificates and blocks of others.

    Attacks the rules for old messages: a vote counts only in its epoch and view, a certificate for
    a decided view changes nothing, and blocks that nobody requested are not kept.
    """

    def __init__(self, world: Surroundings, index: int, keys: KeyPair) -> None:
        super().__init__(world, index, keys)
        self._kept: list[CommitteeMessage] = []

    def receive(self, sender: Address, message: CommitteeMessage) -> None:
        # Members accept votes and proposals only from their voter. `Garbler` tests wrong senders.
        if isinstance(message, Certificate | Backfill):
            self._keep(message)
        super().receive(sender, message)

    def transmit(self, recipients: tuple[Address, ...], message: CommitteeMessage) -> None:
        self.say(recipients, message)
        self._keep(message)
        for _ in range(REPLAYS):
            self.say(recipients, self.world.dice.choice(self._kept))

    def _keep(self, message: CommitteeMessage) -> None:
        if len(self._kept) == KEPT_MAX:
            self._kept.pop(self.world.dice.randrange(KEPT_MAX))
        self._kept.append(message)


class Splitter(Villain):
    """Sends each message to a random group immediately, and to the others later or never.

    Attacks the synchronization of members: they have different votes, so some see a quorum and
    others do not. Those that see it must send the certificate to the others.
    """

    def transmit(self, recipients: tuple[Address, ...], message: CommitteeMessage) -> None:
        dice = self.world.dice
        some = tuple(peer for peer in recipients if dice.random() < 0.5)
        self.say(some, message)
        if dice.random() < 0.6:
            rest = tuple(peer for peer in recipients if peer not in some)
            self.say_later(dice.choice((100, 400, 700, 900, 1500)), rest, message)


class Hoarder(Villain):
    """Sends each certificate, often late, to only one member, and also each finalize vote.

    Attacks the change of views and finality: this member continues, and the others must be able to
    follow with its messages.
    """

    def transmit(self, recipients: tuple[Address, ...], message: CommitteeMessage) -> None:
        dice = self.world.dice
        match message:
            case Certificate():
                delay_ms = dice.choice((0, 300, 900, 2500))
                self.say_later(delay_ms, (dice.choice(recipients),), message)
            case Vote(ballot=ballot) if ballot.kind is VoteKind.FINALIZE:
                self.say((dice.choice(recipients),), message)
            case _:
                self.say(recipients, message)


class Latecomer(Villain):
    """Proposes at the time-out of the voters, and only to half of them, like its notarize votes.

    Attacks the time-outs: some members support the block, others nullify the view, and some do
    both. The view can get both certificates. Only a finalize vote may prevent a member from
    nullifying.
    """

    def transmit(self, recipients: tuple[Address, ...], message: CommitteeMessage) -> None:
        some, _ = self.halves(recipients)
        match message:
            case Proposal():
                self.say_later(self._brink_ms(), some, message)
            case Vote(ballot=ballot) if ballot.kind is VoteKind.NOTARIZE:
                self.say(some, message)
            case _:
                self.say(recipients, message)

    def _brink_ms(self) -> int:
        """Delay after the slot. Voters wait 2Δ for a proposal, and 3Δ for the votes on it."""
        deltas = self.world.dice.choice((2, 2, 3))
        return deltas * self.world.params.delta_ms + self.world.dice.choice(BRINK_MS)
