"""The state of the Simplex instance of one epoch, and functions that read it."""

from dataclasses import dataclass, field
from typing import Final

from p2p_aios.consensus.candidates import Candidates, UnfinalizedBlock
from p2p_aios.consensus.committee import Roster, last_height
from p2p_aios.consensus.events import Now, StepOutputs
from p2p_aios.consensus.inquiries import Inquiries
from p2p_aios.consensus.memory import Memory
from p2p_aios.consensus.pacing import delta_of, slot_of
from p2p_aios.consensus.view import ViewState
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import invariant, require
from p2p_aios.params import Params
from p2p_aios.types.vote import Certificate, Seat, VoteKind
from p2p_aios.units import Address, Epoch, Hash, View

VIEWS_AHEAD_MAX: Final = 16
"""Votes for views further ahead are dropped. A certificate will bring us to these views."""
PROPOSALS_AHEAD_MAX: Final = 2
"""Proposals for views further ahead are dropped, because proposals are large."""
VIEWS_BEHIND: Final = 32
"""Number of views that are kept below the newest certified one, for evidence and for members that
are behind."""

NO_VIEW: Final = View(0)
"""The view before the first one. The last block before an epoch counts as notarized in this
view."""


@dataclass(frozen=True, slots=True)
class Identity:
    """The chain with its rules, and the validator for which the core signs."""

    chain_id: Hash
    params: Params
    keys: KeyPair
    """Keys of the validator. It signs only in epochs in which it has a seat."""
    has_had_journal: bool = False
    """Whether the validator is known to have had a journal. Then an empty one shows a loss, and
    never a new network (see `memory`)."""


@dataclass(slots=True)
class Construction:
    """A block for the current view that the driver has been asked to build."""

    parent: Hash
    parent_view: View
    asked_ms: int
    built: UnfinalizedBlock | None = None


@dataclass(slots=True)
class Instance:
    """Everything that one validator knows about the consensus in one epoch."""

    identity: Identity
    roster: Roster
    candidates: Candidates
    base: Hash
    """The last block before the epoch. Proposals name it with parent view 0."""
    out: StepOutputs
    down: set[Address]
    """Peers whose committee stream broke."""
    seat: Seat | None
    memory: Memory
    """What we know about our earlier votes. We sign nothing in views for which we may have
    forgotten some."""
    unheard: dict[Seat, int]
    """For each seat: the number of views that we have entered since its last message."""
    is_silenced: bool = False
    """Whether somebody else signed with our key in this epoch."""
    view: View = NO_VIEW
    entered_ms: int = 0
    rebroadcast_ms: int = 0
    finalization: Certificate | None = None
    """The finalization of the highest view. Its blocks may still be missing."""
    certified_view: View = NO_VIEW
    """The highest view that is notarized or finalized."""
    floor: View = NO_VIEW
    """Messages for lower views are not accepted, and their data is not kept."""
    nullified: int = 0
    """Number of views that were nullified since the last finalization."""
    construction: Construction | None = None
    last_build_ms: int = 0
    reported: set[Seat] = field(default_factory=set)
    """Seats whose contradicting votes in this epoch we have reported."""
    rounds: dict[View, ViewState] = field(default_factory=dict)
    inquiries: Inquiries = field(default_factory=Inquiries)
    epoch: Epoch = field(init=False)
    last_height: int = field(init=False)
    """Height of the epoch's last block."""

    def __post_init__(self) -> None:
        self.epoch = self.roster.committee.epoch
        self.last_height = last_height(self.epoch, self.identity.params.epoch_blocks)

    @property
    def settled_view(self) -> View:
        """The highest finalized view. There are no new votes for this view or earlier ones."""
        return self.finalization.ballot.view if self.finalization is not None else View(0)

    @property
    def is_finished(self) -> bool:
        """Whether the epoch's last block is final and executed. Then the next instance takes
        over."""
        return self.candidates.tip.height >= self.last_height

    @property
    def is_closed(self) -> bool:
        """Whether the epoch's last block is final, even if it is not executed yet. Then there is
        nothing left to vote on."""
        final = self.finalization.ballot.block if self.finalization is not None else self.base
        return self.is_finished or self.is_last_of_epoch(final)

    @property
    def others(self) -> tuple[Address, ...]:
        """All members except ourselves."""
        own = self.identity.keys.address
        members = self.roster.committee.members
        return tuple(member.address for member in members if member.address != own)

    def may_sign(self, view: View) -> bool:
        """Whether we may vote in this view. We need a seat, and must know all our earlier votes in
        it."""
        is_able = self.seat is not None and not self.is_silenced
        return is_able and view > self.memory.barred_view(self.epoch)

    def address(self, seat: Seat) -> Address:
        return self.roster.member(seat).address

    def leader(self) -> Seat:
        return self.roster.leader(self.view)

    def round(self, view: View) -> ViewState:
        """The state of a view. It is created if necessary."""
        invariant(
            view >= self.floor, "views below the floor never return, because their votes are gone"
        )
        if view not in self.rounds:
            self.rounds[view] = ViewState(view)
        return self.rounds[view]

    def certified(self, view: View) -> Hash | None:
        """The block that was notarized in `view`, as far as we know. For view 0, this is the
        epoch's base."""
        if view == 0:
            return self.base
        round_ = self.rounds.get(view)
        return round_.certified() if round_ is not None else None

    def is_nullified(self, view: View) -> bool:
        round_ = self.rounds.get(view)
        return round_ is not None and round_.is_nullified()

    def has_own(self, kind: VoteKind, view: View) -> bool:
        round_ = self.rounds.get(view)
        return (
            round_ is not None
            and self.seat is not None
            and round_.vote_of(kind, self.seat) is not None
        )

    def missing_certificates(self, parent_view: View, view: View) -> list[View]:
        """Views whose certificates we still need before we accept a parent from `parent_view` in
        `view`."""
        between = (View(v) for v in range(parent_view + 1, view))
        missing = [v for v in between if not self.is_nullified(v)]
        return missing if self.certified(parent_view) is not None else [parent_view, *missing]

    def newest_certified(self) -> Hash:
        """The block of the newest certified view. Leaders build on it when all later views are
        nullified."""
        block = self.certified(self.certified_view)
        return require(block, "the newest certified view has a certificate")

    def is_last_of_epoch(self, block: Hash) -> bool:
        return self.candidates.height(block) == self.last_height

    def slot_ms(self, now: Now) -> int:
        """Monotonic time at which the current view's proposal is due."""
        interval = self.identity.params.block_interval_ms
        parent = self.newest_certified()
        if self.is_last_of_epoch(parent):
            return self.entered_ms + interval
        parent_ms = self.candidates.timestamp_ms(parent)
        return slot_of(parent_ms, self.entered_ms, now, self.identity.params)

    def patience_from_ms(self, now: Now) -> int:
        """Start of the time-outs: the time when we entered the view, or its slot if that is
        later."""
        return max(self.entered_ms, self.slot_ms(now))

    def delta_ms(self) -> int:
        return delta_of(self.nullified, self.identity.params)

    def is_leader_silent(self) -> bool:
        """Whether it is useless to wait for the leader: its stream is down, or it has been silent
        too long."""
        leader = self.leader()
        if leader == self.seat:
            return False
        unheard = self.unheard.get(leader, 0) > self.identity.params.silent_views
        return unheard or self.address(leader) in self.down

    def prune(self) -> None:
        """Remove the oldest views, and most votes of other old ones."""
        decided = max(self.settled_view, self.certified_view)
        self.floor = View(max(self.floor, decided - VIEWS_BEHIND))
        for view in [v for v in self.rounds if v < self.floor]:
            del self.rounds[view]
        for view, round_ in self.rounds.items():
            if view < self.view - VIEWS_BEHIND:
                round_.settle(self.seat)
