"""The Simplex protocol with weighted votes, and the method `step` that runs it.

Source: Chan & Pass, "Simplex Consensus" (eprint 2023/463), in the form that commonware made known.
Faulty members have less than a third of the weight. A *quorum* has more than two thirds.
The network is partially synchronous: safety does not depend on clocks or delays. Progress needs
message delays below Δ, and Δ grows until this is true.

# The protocol

**Views.** Each epoch is one instance of the protocol. It goes through the views 1, 2, …, and each
view has one leader. A view ends with a *notarization* (a quorum has notarized one block) or with a
*nullification* (a quorum has given up the view). When a validator gets one of these for its view or
a later one, it enters the view after that.

**Propose.** The leader of view v selects a parent: the block that was notarized in the newest view
p < v, if all views between p and v are nullified. (p = 0 stands for the last block before the
epoch.) The leader waits for its slot, one interval after the parent's timestamp. Then it sends a
proposal to all members: the block, p, and its own notarize vote.

**Notarize.** A validator that gets the proposal for view v sends notarize(v), once per view, if all
of this is true:

- It has the notarization of p and the nullifications of the views between. It requests the ones
  that are missing.
- It has executed the block on top of its parent.
- The timestamp is at least an interval after the parent's, and not ahead of the validator's clock
  by more than the allowed skew.

**Finalize.** A validator that gets a notarization of v passes the certificate on and enters v+1. It
also sends finalize(v), unless it has sent nullify(v). When a quorum has sent finalize(v), the block
and all its ancestors are final.

**Nullify.** A validator sends nullify(v) if it has no proposal after 2Δ, or no notarization after
3Δ. This time starts when it enters v, or at the slot if that is later. The validator does not wait
in these cases:

- There is no proposal, and the leader's stream is down, or the leader was not heard for
  `silent_views` views.
- The proposal breaks a rule.
- The view can no longer become final, because too many members have nullified it or notarized
  another block.

Δ doubles with each nullified view, and returns to its first value with a finalization.

**Why it is safe.** A validator never sends both finalize(v) and nullify(v). So a finalized view has
no nullification. Two quorums share an honest member, so the view has only one notarization.
Therefore every later proposal must descend from the finalized block. A validator may send both
notarize(v) and nullify(v).

**Why it makes progress.** A validator that is stuck in a view repeats its votes, and the
certificates with which it entered the view. So all honest members reach the newest view. If its
leader is honest and delays are below Δ, its block is notarized and finalized.

**Epochs.** Nobody proposes a child of an epoch's last block in that epoch. Instead, leaders propose
the last block again in later views, until a view finalizes it. Only then does the instance of the
next epoch begin, with view 1. The signature of a vote covers chain, epoch and view.

**Durability.** `step` returns its outputs in order. Everything that the validator must remember
comes first, in one `Persist`. So when a vote is sent, the vote, its proposal and the certificates
before it are durable. After a restart, the validator replays the journal before it signs. If the
journal is lost, it listens until it knows in which views it cannot have voted, and signs only in
these (see `memory`). If it finds its own signature in a certificate, but does not know the vote, it
signs nothing more in that epoch. Finalizations are not in the journal. They are stored together
with their blocks.

**Pacing.** The timestamp of a block is one interval after its parent's. If the leader's clock is an
interval or more past that time, the leader uses its clock instead. A validator waits with its vote
until its clock is within the allowed skew of the timestamp, or until as much time has passed since
it entered the view as between the timestamps of parent and block. So no leader can make the chain
faster than one block per interval.

# Deviations

These differ from the paper:

- *Leaders take turns* by a smooth weighted round-robin with seeded phases (`committee.Roster`),
  instead of a draw for each view. The turns are still proportional to weight, and cost only a few
  operations. The turns of one leader are evenly spaced. With draws, a leader that is down would
  sometimes have several turns in a row, and each costs a time-out. In both cases, the leaders of an
  epoch are known in advance, because the seed is.
- *Certificates are fetched when needed*, as in commonware. Proposals do not contain them.
- *A validator nullifies a view that can no longer become final* without waiting for the time-out.
  This is the case if the members that have not nullified it are no quorum, or if too many have
  notarized a block other than the one with the most votes. This takes more than a third of the
  weight, so dishonest members cannot cause it alone.
- *A validator may finalize another block than the one it has notarized.* A leader that contradicts
  itself can get one block notarized by us and another one by the quorum. Only the one of the quorum
  is certified.
- *A finalization counts as a notarization*, because honest members with more than a third of the
  weight have seen the notarization.
- *A validator also votes to finalize a view that is already over*, if its notarization arrives late
  and the view is not nullified.
- *Blocks with transactions are not notarized if they are too far above the tip*, that is by more
  than twice the limit for unfinalized blocks. Leaders observe this limit themselves, but a
  dishonest leader would not.
- *The last block of an epoch is proposed again one interval after the view begins.* Its slot is in
  the past, and its finalization usually arrives after one message delay.
- *A clock that is behind delays nobody.* The slot is at most one interval after the validator
  enters the view. A timestamp is accepted when the time since then is as long as the interval
  between the timestamps of parent and block. So the chain does not stop if all clocks are set back.
  Its timestamps are then ahead of the clocks, but less with every block, and no leader can move
  them further ahead.
- *Events and outputs name members by validator address*, because seats change with the epoch.

# Limits

Votes are kept for up to `VIEWS_AHEAD_MAX` views ahead, one of each kind per seat. Proposals are
kept for up to `PROPOSALS_AHEAD_MAX` views ahead, one per view. Certificates are kept only if a
quorum has signed them. Below the newest certified view, `VIEWS_BEHIND` views are kept. Above it,
all views were nullified, and one certificate is kept for each. There are few of them, because such
views last 2Δ or more, and Δ grows.
"""

from collections.abc import Iterable
from typing import assert_never

from p2p_aios.consensus.candidates import Candidates
from p2p_aios.consensus.events import (
    Anchor,
    Built,
    Connected,
    ConsensusEvent,
    ConsensusOutput,
    Disconnected,
    EpochReady,
    Now,
    Postponed,
    Received,
    SetTimer,
    Start,
    StepOutputs,
    Synced,
    Tick,
    Verified,
)
from p2p_aios.consensus.fetching import inquire_if_due
from p2p_aios.consensus.finality import (
    finalize_if_due,
    receive_postponed,
    receive_verified,
    verify_next,
)
from p2p_aios.consensus.instance import Identity, Instance
from p2p_aios.consensus.listening import regain_if_due
from p2p_aios.consensus.memory import memory_of
from p2p_aios.consensus.proposals import notarize_if_due
from p2p_aios.consensus.proposing import lead_if_due, receive_built
from p2p_aios.consensus.reception import Reception
from p2p_aios.consensus.records import JournalRecord, position_of
from p2p_aios.consensus.recover import begin_instance, restore_records, resume
from p2p_aios.consensus.resuming import resume_if_due
from p2p_aios.consensus.timing import next_deadline
from p2p_aios.consensus.voting import (
    accept_certificate,
    is_decided,
    nullify_if_due,
    rebroadcast_if_due,
    silence_if_forgotten,
)
from p2p_aios.errors import invariant
from p2p_aios.types.committee import Committee
from p2p_aios.types.vote import Certificate, Vote
from p2p_aios.units import Address, Epoch, View


class Simplex:
    """The consensus of one validator. Pass events to `step`, and execute its outputs in order."""

    def __init__(
        self,
        identity: Identity,
        anchor: Anchor,
        committee: Committee,
        records: Iterable[JournalRecord] = (),
    ) -> None:
        """`anchor` is the last finalized block on disk, and `committee` the one for the epoch of
        the next block. `records` are those of the journal.

        Raises Corrupt(`journal_foreign`).
        """
        self._identity = identity
        self._out = StepOutputs()
        self._down: set[Address] = set()
        self._candidates = Candidates(anchor)
        self._records = tuple(records)
        self._memory = memory_of(self._records, identity.chain_id)
        self._reception = Reception(anchor.certificate)
        self._timer_ms: int | None = None
        self._x = self._begin(committee)

    # For drivers and tests

    @property
    def epoch(self) -> Epoch:
        return self._x.epoch

    @property
    def view(self) -> int:
        return self._x.view

    @property
    def tip(self) -> Anchor:
        """The last block in a `Finalize` or a `Synced`."""
        return self._candidates.tip

    @property
    def is_silent(self) -> bool:
        """Whether the validator may not sign now."""
        return not self._x.may_sign(max(self._x.view, View(1)))

    @property
    def is_listening(self) -> bool:
        """Whether it may not sign because it does not know its earlier votes."""
        return self._memory.is_lost

    @property
    def instance(self) -> Instance:
        """The current instance. Only read it."""
        return self._x

    def step(self, event: ConsensusEvent, now: Now) -> tuple[ConsensusOutput, ...]:
        """Process one event. Returns what to do, in order."""
        is_redundant = self._is_redundant(event, now)
        self._take(event, now)
        if self._x.view > 0 and not is_redundant:
            self._progress(now)
        return self._out.drain()

    def _is_redundant(self, event: ConsensusEvent, now: Now) -> bool:
        """Whether this event cannot make anything due. More than half of all messages
        are votes and certificates for a ballot that is already decided."""
        if self.is_listening or self._timer_ms is None or now.monotonic_ms >= self._timer_ms:
            return False
        if not isinstance(event, Received) or not isinstance(event.message, (Vote, Certificate)):
            return False
        ballot = event.message.ballot
        return ballot.epoch == self._x.epoch and is_decided(self._x, ballot)

    def _take(self, event: ConsensusEvent, now: Now) -> None:
        match event:
            case Start():
                self._resume(now)
            case Tick():
                self._timer_ms = None
            case Received(peer, message):
                self._reception.receive(self._x, peer, message, now)
            case Built():
                receive_built(self._x, event, now)
            case Verified(block, code):
                receive_verified(self._x, block, code)
            case Postponed(block):
                receive_postponed(self._x, block, now)
            case Connected(peer):
                self._down.discard(peer)
                self._reception.greet(self._x, peer)
            case Disconnected(peer):
                self._down.add(peer)
            case EpochReady(committee):
                self._begin_epoch(committee, now)
            case Synced(anchor, committee):
                self._rebase(anchor, committee, now)
            case _:
                assert_never(event)

    def _progress(self, now: Now) -> None:
        """Do everything that is due. This ends, because each pass needs a new vote, proposal or
        finalization."""
        x = self._x
        changed = True
        while changed:
            verify_next(x, now)
            regain_if_due(x)
            resume_if_due(x, now)
            changed = finalize_if_due(x)
            if not x.is_closed:
                changed |= lead_if_due(x, now)
                changed |= notarize_if_due(x, now)
                changed |= nullify_if_due(x, now)
        if x.is_finished:
            return
        inquire_if_due(x, now)
        rebroadcast_if_due(x, now)
        deadline = next_deadline(x, now)
        if deadline is not None and deadline != self._timer_ms:
            self._timer_ms = deadline
            self._out.emit(SetTimer(deadline))

    # Epochs

    def _begin(self, committee: Committee) -> Instance:
        x = begin_instance(
            self._identity, committee, self._candidates, self._memory, self._out, self._down
        )
        restore_records(x, self._records)
        return x

    def _resume(self, now: Now) -> None:
        invariant(self._x.view == 0, "Start comes once")
        resume(self._x, now)

    def _begin_epoch(self, committee: Committee, now: Now) -> None:
        """Start the next epoch after the last block of this one is final."""
        if committee.epoch <= self._x.epoch:
            return
        invariant(self._x.is_finished, "an epoch begins when the previous one is final")
        self._reception.previous = self._x.finalization
        self._replace_instance(committee, now)

    def _rebase(self, anchor: Anchor, committee: Committee, now: Now) -> None:
        """Continue from a block that the driver has fetched."""
        is_new_epoch = committee.epoch > self._x.epoch
        ahead = anchor.height - self._candidates.tip.height
        # Even at our own height, this can start the next epoch. The driver may have stored our last
        # `Finalize` and fetched blocks before it answered.
        if anchor.certificate is None or ahead < 0 or (ahead == 0 and not is_new_epoch):
            return
        self._candidates.rebase(anchor)
        if is_new_epoch:
            self._reception.previous = anchor.certificate
            self._replace_instance(committee, now)
            return
        if not is_decided(self._x, anchor.certificate.ballot):
            silence_if_forgotten(self._x, anchor.certificate)
            accept_certificate(self._x, anchor.certificate, now)

    def _replace_instance(self, committee: Committee, now: Now) -> None:
        before = self._x
        silence = {before.address(seat): views for seat, views in before.unheard.items()}
        self._x = self._begin(committee)
        for seat in self._x.unheard:
            self._x.unheard[seat] = silence.get(self._x.address(seat), 0)
        self._records = tuple(r for r in self._records if position_of(r)[0] > self._x.epoch)
        self._timer_ms = None
        resume(self._x, now)
        self._reception.receive_early(self._x, now)
