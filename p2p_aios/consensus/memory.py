"""What a validator knows about its own earlier votes, and when it may vote without knowing them.

A validator that does not know everything that its key has signed may contradict itself. This can
happen in two ways. The journal can be lost, alone or together with the chain. Or only the chain is
lost: then votes are missing as well, because a journal drops its records of blocks that are final
and on disk. A clock cannot show when that happened. So the validator looks at the chain instead.

**A validator without a memory** signs nothing and listens. Every member sends its votes on its own
stream. So a vote that arrives now shows in which view its sender is now. The validator waits until
it has heard members with a quorum of the weight, not counting itself. Then it waits for a
certificate of a *later* view than theirs, and signs only in the views after this one.

This is safe. If the validator has voted in view v before, it had a certificate of view v - 1 or
later. A quorum signed that certificate. So at least one honest member that was heard had reached
view v - 1 at that time. Members never go back, so this member was heard in view v - 1 or later.
Therefore the certificate of a later view is for view v or above, and the validator signs only after
it.

**The end of an epoch** is a special case, because the validator may already have voted in the next
epoch. Then the last block of this epoch was final at that time, and every later certificate of this
epoch is for the same block. So a certificate counts only if it is for an earlier block. If the
epoch ends first, the validator can have voted at most in the first view of the next epoch, and
signs from the second one on.

**A key that has never signed** has nothing to contradict. It must not wait for the others to go on,
because they may need its weight. Only the program that makes a key can know this, so it also makes
the journal, with the record `UNUSED`. A `Forgotten` is durable before the first vote, and ends the
effect of this record. So while it holds, no vote was signed with this journal since the key exists.
The validator tells the others in which view it is (`Listening`), and begins as soon as members with
a quorum of the weight, itself included, are in this view. If that is not the chain's first view, it
nullifies the view, as in `resuming`.

Nothing else proves that a key has never signed:

- An empty journal does not. The folder may be wiped, the key copied to another machine, or the same
  genesis started again. Height 0 does not either, because votes come before the first block.
- A backup has no journal, and a restored one begins with `Restored`. A copy of an unused journal
  gets this record too, because the original may have signed since (`node.voting.restoring`).

No journal, used or not, can show that its key has signed with another one, or that a whole disk was
put back. That is why even an unused key waits for a quorum, and so signs nothing in the old views
through which it catches up. If it sees its own signature before that, it counts as restored.

**A founder of a release up to 0.14.0** has no journal before its first start, and neither has a key
that another program made. An empty journal must let it begin, so it presumes that the network is
new if members with a quorum of the weight, itself included, are in the first view of epoch 0. This
is no proof: it may have voted in this view and then lost its journal. Members that have such votes
send them back, so that it does not contradict those. A validator that is known to have had a
journal (`Identity.has_had_journal`) never presumes this, unless it is the only member.

**A restored validator** knows that its network is not new. It also looks for its original before it
listens (`doppelganger`). Members without a memory may have gone back, so their `Listening` does not
count as being heard. If the others are no quorum, only the operator can go on (`resuming`).
"""

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final

from p2p_aios.consensus.committee import Roster
from p2p_aios.consensus.doppelganger import DoppelgangerWatch
from p2p_aios.consensus.records import (
    Forgotten,
    JournalRecord,
    Position,
    Restored,
    Resumed,
    position_of,
)
from p2p_aios.errors import Corrupt
from p2p_aios.types.block import Proposal
from p2p_aios.types.committee import is_quorum
from p2p_aios.units import UINT64_MAX, Address, Epoch, Hash, Height, View

EVERY_VIEW: Final = View(UINT64_MAX)
START: Final[Position] = (Epoch(0), View(0))
"""Position before the first vote of a chain."""
UNUSED: Final = Resumed(Height(0), Height(UINT64_MAX))
"""The first record of a journal that is made together with its key: it may begin at any height."""


@dataclass(slots=True)
class Memory:
    """Everything that this key has signed after the position `forgotten` is in the journal."""

    forgotten: Position | None
    """None if we know nothing about our earlier votes. Then we sign nothing."""
    heard: dict[Address, Position] = field(default_factory=dict)
    """Position of each other member when it was first heard. Used only while `forgotten` is
    None."""
    present: dict[Address, Position] = field(default_factory=dict)
    """The same for the last message of each member, also of those without a memory."""
    watch: DoppelgangerWatch | None = None
    """While a restored validator has no memory."""
    resumed: Resumed | None = None
    earlier: Position = START
    """The highest value that `forgotten` has had."""

    @property
    def is_lost(self) -> bool:
        return self.forgotten is None

    @property
    def is_unused(self) -> bool:
        """Whether the journal is as old as the key, and the key has signed no vote yet."""
        return self.resumed == UNUSED

    def barred_view(self, epoch: Epoch) -> View:
        """The last view of an epoch in which we may have forgotten votes. We do not vote up to this
        view."""
        if self.forgotten is None or epoch < self.forgotten[0]:
            return EVERY_VIEW
        return self.forgotten[1] if epoch == self.forgotten[0] else View(0)

    def hear(self, member: Address, position: Position) -> None:
        """Store the position of a member if it is heard for the first time."""
        if self.is_lost:
            self.heard.setdefault(member, position)

    def regain(self, forgotten: Position) -> None:
        """Allow votes after this position. From now on, the journal has all of them."""
        self.forgotten = self.earlier = max(self.earlier, forgotten)
        self.heard.clear()
        self.present.clear()
        self.watch = self.resumed = None

    def doubt(self) -> None:
        """Count as restored: an original may have signed anything, and may still run."""
        self.forgotten = self.resumed = None
        self.watch = DoppelgangerWatch()

    def reached(self, roster: Roster) -> Position | None:
        """The lowest position that members with a quorum of the weight had not passed when they
        were first heard. None if too few members were heard."""
        weight = 0
        for position, seat in sorted(
            (position, seat)
            for member, position in self.heard.items()
            if (seat := roster.seat_of(member)) is not None
        ):
            weight += roster.weight_of([seat])
            if is_quorum(weight, roster.total):
                return position
        return None


def memory_of(records: Iterable[JournalRecord], chain_id: Hash) -> Memory:
    """What the records of a journal say about our earlier votes.

    Raises Corrupt(`journal_foreign`) if the journal belongs to another chain. Its votes and
    certificates look valid, but mean nothing here.
    """
    memory = Memory(None)
    for record in records:
        if isinstance(record, Proposal) and record.block.header.chain_id != chain_id:
            raise Corrupt("journal_foreign", "the journal belongs to another chain; move it away")
        if isinstance(record, Forgotten):
            memory.regain(position_of(record))
        elif isinstance(record, Restored):
            memory.doubt()
        elif isinstance(record, Resumed) and memory.is_lost:
            memory.resumed = record
    return memory
