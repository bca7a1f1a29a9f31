"""A simulated validator: the real consensus core, with a simple driver, and lists as its disk."""

from collections import deque
from collections.abc import Callable
from typing import assert_never

from p2p_aios.consensus.committee import last_height, verify_certificate
from p2p_aios.consensus.events import (
    Build,
    Built,
    CatchUp,
    Connected,
    ConsensusEvent,
    ConsensusOutput,
    Disconnected,
    EpochReady,
    EvidenceFound,
    Finalize,
    Now,
    Persist,
    Received,
    Refused,
    Send,
    SetTimer,
    Start,
    Synced,
    Tick,
    Verified,
    Verify,
)
from p2p_aios.consensus.instance import Identity
from p2p_aios.consensus.memory import UNUSED
from p2p_aios.consensus.records import Forgotten, JournalRecord, position_of
from p2p_aios.consensus.simplex import Simplex
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.types.block import FinalizedBlock, block_hash
from p2p_aios.types.message import CommitteeMessage
from p2p_aios.types.vote import Ballot, Vote, VoteKind, ballot_digest
from p2p_aios.units import Address, Hash
from testnet.lab.simulate.application import CHAIN_ID, Ledger, make_block, state_after
from testnet.lab.simulate.surroundings import Surroundings

RESTART_MS = 700
"""Time until a validator restarts after a crash while it was writing records."""
COMMIT_MS = 5
"""Time for writing final blocks."""


class SimulatedValidator:
    """Runs the core. Ledger and journal are still there after a crash, and all else is lost."""

    def __init__(self, world: Surroundings, index: int, keys: KeyPair) -> None:
        self.world = world
        self.index = index
        self.keys = keys
        self.begin_anew()
        self.journal: list[JournalRecord] = [UNUSED]
        self.has_had_journal = True
        """False, with an empty journal, stands for a folder of a release up to 0.14.0."""
        self.persisted: set[Vote] = set()
        """All votes that were ever on disk. The journal itself removes old ones."""
        drawn = world.draw((-world.conditions.skew_ms, world.conditions.skew_ms))
        self.skew_ms = world.conditions.wrong_clocks_ms.get(index, drawn)
        self.core: Simplex | None = None
        self.finalized_at: dict[int, int] = {}
        """Virtual time at which each height became final in this validator."""
        self.nullified_views = 0
        self.life = 0
        """Number of starts and crashes. Messages from before a restart are lost."""
        self._timer = 0
        self._queue: deque[ConsensusOutput] = deque()
        self._is_waiting = False
        self._overlays: dict[Hash, Hash] = {}
        self._is_syncing = False

    # Start and crash

    @property
    def is_up(self) -> bool:
        return self.core is not None

    def start(self) -> None:
        if self.is_up:
            return
        self.life += 1
        self._queue.clear()
        self._overlays.clear()
        self._is_waiting = self._is_syncing = False
        self.core = Simplex(
            Identity(CHAIN_ID, self.world.params, self.keys, self.has_had_journal),
            self.ledger.anchor(),
            self.ledger.next_committee(),
            tuple(self.journal),
        )
        self.world.tell_peers(self.keys.address, True)
        self.feed(Start())

    def crash(self) -> None:
        """Stop, and lose everything that is not on disk."""
        if self.is_up:
            self.core = None
            self.life += 1
            self.world.tell_peers(self.keys.address, False)

    def forget(self) -> None:
        """Lose the journal."""
        self.journal.clear()

    def begin_anew(self) -> None:
        """Lose the chain."""
        self.ledger = Ledger(self.world.keys, self.world.params, self.world.conditions.weights)

    def set_clock(self, shift_ms: int) -> None:
        """Change the wall clock. The monotonic clock does not change."""
        self.skew_ms += shift_ms

    def notice(self, peer: Address, is_up: bool) -> None:
        if self.is_up:
            self.feed(Connected(peer) if is_up else Disconnected(peer))

    def receive(self, sender: Address, message: CommitteeMessage) -> None:
        if self.is_up:
            self.feed(Received(sender, message))

    def _later(self, delay_ms: int, action: Callable[[], None]) -> None:
        """Call `action` later, unless the validator has crashed or restarted in the meantime."""
        life = self.life
        self.world.later(delay_ms, lambda: action() if self.life == life else None)

    # The driver

    def now(self) -> Now:
        # Monotonic clocks can start at any value.
        monotonic = self.world.now_ms + 1_000_000 * (self.index + 1)
        return Now(monotonic, self.world.wall_ms() + self.skew_ms)

    def step(self, event: ConsensusEvent) -> tuple[ConsensusOutput, ...]:
        """Pass an event to the core. Tests and benchmarks can override this, to measure it."""
        assert self.core is not None
        return self.core.step(event, self.now())

    def feed(self, event: ConsensusEvent) -> None:
        self._queue.extend(self.step(event))
        self._run_queue()

    def _run_queue(self) -> None:
        while self._queue and not self._is_waiting and self.is_up:
            self._execute(self._queue.popleft())

    def _execute(self, output: ConsensusOutput) -> None:
        match output:
            case Persist(records):
                self._persist(records)
            case Send(recipients, message):
                self.world.invariants.on_send(self, message)
                self.transmit(recipients, message)
            case Build():
                self._later(
                    self.world.draw(self.world.conditions.build_ms), lambda: self._build(output)
                )
            case Verify():
                self._later(
                    self.world.draw(self.world.conditions.verify_ms), lambda: self._verify(output)
                )
            case Finalize():
                self._is_waiting = True
                self._later(COMMIT_MS, lambda: self._finalize(output))
            case SetTimer(monotonic_ms):
                self._set_timer(monotonic_ms)
            case CatchUp(peer):
                self._catch_up(peer)
            case EvidenceFound(first, second):
                self.world.invariants.on_evidence(self, first, second)
            case Refused(peer, code):
                self.world.invariants.on_refused(self, peer, code)
            case _:
                assert_never(output)

    def transmit(self, recipients: tuple[Address, ...], message: CommitteeMessage) -> None:
        """Send a message. Villains override this."""
        self.world.send(self.keys.address, recipients, message)

    def _persist(self, records: tuple[JournalRecord, ...]) -> None:
        self._is_waiting = True
        conditions = self.world.conditions
        is_doomed = (
            not self.world.is_healed
            and self.world.dice.random() < conditions.crash_in_persist_share
        )
        if is_doomed and self.world.dice.random() < 0.5:
            self._die_and_return()
            return

        def durable() -> None:
            self.journal.extend(records)
            self.persisted.update(record for record in records if isinstance(record, Vote))
            if is_doomed:
                self._die_and_return()
                return
            self._is_waiting = False
            self._run_queue()

        self._later(self.world.draw(conditions.sync_ms), durable)

    def _die_and_return(self) -> None:
        self.crash()
        self.world.later(RESTART_MS, self.start)

    def _set_timer(self, monotonic_ms: int) -> None:
        self._timer += 1
        timer = self._timer

        def fire() -> None:
            if timer == self._timer:
                self.feed(Tick())

        self._later(max(0, monotonic_ms - self.now().monotonic_ms), fire)

    # The application

    def _state_of(self, block: Hash) -> Hash:
        state = self._overlays.get(block) or self.ledger.states.get(block)
        assert state is not None, "the core builds and verifies only after executed parents"
        return state

    def _build(self, task: Build) -> None:
        body = () if task.is_empty else (self._transaction(task),)
        block = make_block(task, self._state_of(task.parent), self.keys.address, body)
        name = block_hash(block.header)
        self._overlays[name] = block.header.state_root
        self.feed(Built(block, name))

    def _transaction(self, task: Build) -> bytes:
        return b"%d built this in view %d" % (self.index, task.view)

    def _verify(self, task: Verify) -> None:
        header = task.block.header
        name = task.hash
        assert name == block_hash(header), "the hash belongs to the block"
        assert name not in self._overlays, "each candidate is executed once"
        state = state_after(self._state_of(header.parent), header.height, task.block.transactions)
        if state == header.state_root:
            self._overlays[name] = state
        self.feed(Verified(name, None if state == header.state_root else "state_root_wrong"))

    def _finalize(self, task: Finalize) -> None:
        for block in task.blocks:
            if block.header.height > self.ledger.height:
                is_tip = block is task.blocks[-1]
                self._append(FinalizedBlock(block, task.certificate if is_tip else None))
        self._cut_journal(task)
        self._is_waiting = False
        if self.ledger.height == last_height(
            task.certificate.ballot.epoch, self.world.params.epoch_blocks
        ):
            self._later(COMMIT_MS, lambda: self.feed(EpochReady(self.ledger.next_committee())))
        self._run_queue()

    def _append(self, finalized: FinalizedBlock) -> None:
        self.ledger.append(finalized)
        self.finalized_at[self.ledger.height] = self.world.now_ms
        self.world.invariants.on_finalized(self, finalized.block)

    def _cut_journal(self, task: Finalize) -> None:
        assert self.core is not None
        position = task.certificate.ballot.epoch, task.certificate.ballot.view
        if self.core.is_listening or not self.journal:
            return
        while self.journal and position_of(self.journal[0]) <= position:
            self.journal.pop(0)
        self.journal.insert(0, Forgotten(*position))

    def _catch_up(self, peer: Address) -> None:
        if not self._is_syncing:
            self._is_syncing = True
            self._later(4 * self.world.conditions.delay_ms[1], lambda: self._sync(peer))

    def _sync(self, peer: Address) -> None:
        """Copy final blocks from an honest peer. A real node fetches them with requests."""
        self._is_syncing = False
        source = self.world.answering(self.keys.address, peer)
        if source is None:
            return
        for finalized in source.blocks[self.ledger.height :]:
            self._append(finalized)
        anchor = self.ledger.anchor()
        if anchor.certificate is None:
            return
        committee = self.ledger.committee(anchor.certificate.ballot.epoch)
        verify_certificate(committee, CHAIN_ID, anchor.certificate)
        self.feed(Synced(anchor, self.ledger.next_committee()))


class Villain(SimulatedValidator):
    """A dishonest validator. It uses the real core, but can sign any vote and send any message."""

    def vote(self, kind: VoteKind, like: Vote, block: Hash) -> Vote:
        ballot = Ballot(kind, like.ballot.epoch, like.ballot.view, block)
        signature = self.keys.sign_digest(ballot_digest(CHAIN_ID, ballot))
        return Vote(ballot, like.seat, signature)

    def say(self, recipients: tuple[Address, ...], message: CommitteeMessage) -> None:
        self.world.send(self.keys.address, recipients, message)

    def say_later(
        self, delay_ms: int, recipients: tuple[Address, ...], message: CommitteeMessage
    ) -> None:
        self._later(delay_ms, lambda: self.say(recipients, message))

    def halves(
        self, recipients: tuple[Address, ...]
    ) -> tuple[tuple[Address, ...], tuple[Address, ...]]:
        middle = (len(recipients) + self.world.dice.randint(0, 1)) // 2
        return recipients[:middle], recipients[middle:]
