"""What a validator knows after a restart, and when it must stay silent."""

from dataclasses import replace

import pytest

from p2p_aios.consensus.events import (
    Anchor,
    Build,
    ConsensusOutput,
    Now,
    Persist,
    Received,
    Send,
    Start,
    Synced,
    Tick,
)
from p2p_aios.consensus.instance import Identity
from p2p_aios.consensus.memory import EVERY_VIEW, START, memory_of
from p2p_aios.consensus.records import Forgotten, JournalRecord, Silenced, position_of
from p2p_aios.consensus.simplex import Simplex
from p2p_aios.errors import Corrupt, InvariantBroken
from p2p_aios.params import MAINNET
from p2p_aios.types.block import Proposal
from p2p_aios.types.committee import Committee
from p2p_aios.types.vote import Ballot, Certificate, Vote, VoteKind, ballot_digest
from p2p_aios.units import UINT64_MAX, ZERO_HASH, Epoch, Hash, Height, Millis, View
from testnet.lab.simulate.application import (
    CHAIN_ID,
    GENESIS_MS,
    Ledger,
    make_block,
    simulated_keys,
)

KEYS = sorted((simulated_keys(i) for i in range(4)), key=lambda keys: keys.address)
COMMITTEE = Ledger(KEYS, MAINNET, (100, 100)).next_committee()
GENESIS = Anchor(CHAIN_ID, Height(0), Millis(GENESIS_MS), None)
WHOLE = Forgotten(*START)
"""Of a journal that holds all that its owner ever signed."""
BLOCK = Hash(b"\x09" * 32)


def vote(kind: VoteKind, view: int, seat: int = 0, epoch: int = 0) -> Vote:
    block = ZERO_HASH if kind is VoteKind.NULLIFY else BLOCK
    ballot = Ballot(kind, Epoch(epoch), View(view), block)
    return Vote(ballot, seat, KEYS[seat].sign_digest(ballot_digest(CHAIN_ID, ballot)))


def certificate(kind: VoteKind, view: int, *seats: int, epoch: int = 0) -> Certificate:
    votes = [vote(kind, view, seat, epoch) for seat in seats]
    return Certificate(votes[0].ballot, seats, tuple(v.signature for v in votes))


def started(
    *records: JournalRecord, anchor: Anchor = GENESIS
) -> tuple[Simplex, tuple[ConsensusOutput, ...]]:
    """A core whose journal holds these records beside `WHOLE`."""
    return started_from(WHOLE, *records, anchor=anchor)


def started_from(
    *records: JournalRecord, anchor: Anchor = GENESIS
) -> tuple[Simplex, tuple[ConsensusOutput, ...]]:
    core = Simplex(Identity(CHAIN_ID, MAINNET, KEYS[0]), anchor, COMMITTEE, records)
    return core, core.step(Start(), at(0))


def at(ms: int) -> Now:
    return Now(ms, GENESIS_MS + ms)


def sent_votes(outputs: tuple[ConsensusOutput, ...]) -> list[Vote]:
    return [o.message for o in outputs if isinstance(o, Send) and isinstance(o.message, Vote)]


def committee_of(epoch: int) -> Committee:
    return replace(COMMITTEE, epoch=Epoch(epoch))


def test_a_journal_vouches_for_what_came_after_it_forgot() -> None:
    memory = memory_of((WHOLE, Forgotten(Epoch(2), View(7)), vote(VoteKind.NULLIFY, 9)), CHAIN_ID)
    assert [memory.barred_view(Epoch(epoch)) for epoch in range(4)] == [
        EVERY_VIEW,
        EVERY_VIEW,
        7,
        0,
    ]
    unknown = memory_of((vote(VoteKind.NULLIFY, 9),), CHAIN_ID)
    assert unknown.barred_view(Epoch(99)) == EVERY_VIEW


def test_who_hears_nothing_signs_nothing_without_a_journal() -> None:
    core, _ = started_from()
    for ms in range(0, 60_000, 500):
        outputs = core.step(Tick(), at(ms))
        assert not sent_votes(outputs)
        assert not any(isinstance(output, Persist) for output in outputs)
    assert core.is_silent


def heard_in(view: int, *seats: int) -> Simplex:
    """A core without a memory that heard these members, which then certified the next view."""
    core, _ = started_from()
    core.step(Received(KEYS[1].address, certificate(VoteKind.NULLIFY, view - 1, 0, 1, 2)), at(10))
    for seat in seats:
        core.step(Received(KEYS[seat].address, vote(VoteKind.NOTARIZE, view, seat)), at(20))
    return core


def test_the_quorum_that_is_heard_does_not_count_the_listener() -> None:
    """Two others and itself would be a quorum. But the only honest member who knows how far it came
    may then be itself."""
    anchor = Anchor(BLOCK, Height(3), Millis(GENESIS_MS + 1500), None)
    for seats, is_silent in (((1, 2), True), ((1, 2, 3), False)):
        core = heard_in(6, *seats)
        final = replace(anchor, certificate=certificate(VoteKind.FINALIZE, 7, 1, 2, 3))
        core.step(Synced(final, COMMITTEE), at(30))
        assert core.is_silent is is_silent
        assert core.instance.memory.forgotten == (None if is_silent else (0, 7))


def test_a_view_that_was_certified_when_it_was_heard_is_not_enough() -> None:
    core = heard_in(6, 1, 2, 3)
    final = certificate(VoteKind.FINALIZE, 6, 1, 2, 3)
    core.step(Synced(Anchor(BLOCK, Height(3), GENESIS.timestamp_ms, final), COMMITTEE), at(30))
    assert core.is_listening


def test_an_epochs_last_block_does_not_tell_whether_the_next_epoch_had_begun() -> None:
    core = heard_in(6, 1, 2, 3)
    final = certificate(VoteKind.FINALIZE, 7, 1, 2, 3)
    last = Anchor(BLOCK, Height(MAINNET.epoch_blocks), GENESIS.timestamp_ms, final)
    core.step(Synced(last, COMMITTEE), at(30))
    assert core.is_listening
    core.step(Synced(last, committee_of(1)), at(40))
    assert core.instance.memory.forgotten == (1, 1), "it may have been the first one there"


@pytest.mark.parametrize(
    ("epoch", "view", "silent"), [(0, 6, False), (0, 7, True), (1, 0, True), (1, 7, True)]
)
def test_a_chain_that_ends_below_what_the_journal_forgot_is_followed_in_silence(
    epoch: int, view: int, silent: bool
) -> None:
    final = certificate(VoteKind.FINALIZE, 6, 1, 2, 3)
    anchor = Anchor(BLOCK, Height(3), Millis(GENESIS_MS + 1500), final)
    core, _ = started(Forgotten(Epoch(epoch), View(view)), anchor=anchor)
    assert core.is_silent is silent


def test_a_remembered_nullify_forbids_the_finalize() -> None:
    nullified = vote(VoteKind.NULLIFY, 1)
    core, _ = started(nullified)
    notarized = certificate(VoteKind.NOTARIZE, 1, 1, 2, 3)
    outputs = core.step(Received(KEYS[1].address, notarized), at(10))
    assert core.view == 2
    assert VoteKind.FINALIZE not in [v.ballot.kind for v in sent_votes(outputs)]


def test_a_finalize_cut_short_by_a_crash_is_cast_on_return() -> None:
    """The notarization was durable, the vote was not."""
    core, outputs = started(certificate(VoteKind.NOTARIZE, 1, 1, 2, 3))
    assert [v.ballot.kind for v in sent_votes(outputs)] == [VoteKind.FINALIZE]
    assert core.view == 2


def test_a_signature_nobody_remembers_silences_for_the_epoch_across_restarts() -> None:
    core, _ = started()
    forgotten = certificate(VoteKind.NOTARIZE, 1, 0, 1, 2)
    outputs = core.step(Received(KEYS[1].address, forgotten), at(10))
    assert core.is_silent
    assert not sent_votes(outputs)
    (persisted,) = [o for o in outputs if isinstance(o, Persist)]
    assert Silenced(Epoch(0)) in persisted.records
    assert started(*persisted.records)[0].is_silent


def test_a_remembered_signature_in_a_certificate_does_not_silence() -> None:
    core, _ = started(vote(VoteKind.NOTARIZE, 1))
    core.step(Received(KEYS[1].address, certificate(VoteKind.NOTARIZE, 1, 0, 1, 2)), at(10))
    assert not core.is_silent


def test_another_chains_journal_is_refused() -> None:
    task = Build(CHAIN_ID, Height(1), Epoch(0), View(1), Millis(GENESIS_MS), is_empty=True)
    block = make_block(task, ZERO_HASH, KEYS[0].address, ())
    own = Proposal(block, View(1), View(0), vote(VoteKind.NOTARIZE, 1))
    started(own)
    header = replace(block.header, chain_id=BLOCK)
    with pytest.raises(Corrupt, match="journal_foreign"):
        started(replace(own, block=replace(block, header=header)))


def test_another_epochs_records_say_nothing_here() -> None:
    core, _ = started(
        vote(VoteKind.NULLIFY, 1, epoch=1),
        certificate(VoteKind.NULLIFY, 1, 1, 2, 3, epoch=1),
        Silenced(Epoch(1)),
    )
    assert core.view == 1
    assert not core.is_silent


def test_a_journal_that_contradicts_itself_stops_the_node() -> None:
    with pytest.raises(InvariantBroken, match="contradict"):
        started(vote(VoteKind.NULLIFY, 1), vote(VoteKind.FINALIZE, 1))


def test_the_finalized_tip_bounds_what_is_signed_again() -> None:
    final = certificate(VoteKind.FINALIZE, 6, 1, 2, 3)
    anchor = Anchor(BLOCK, Height(3), Millis(GENESIS_MS + 1500), final)
    core, _ = started(vote(VoteKind.NOTARIZE, 2), anchor=anchor)
    assert core.view == 7
    assert core.tip == anchor


def test_records_know_their_position() -> None:
    assert position_of(vote(VoteKind.NULLIFY, 4, epoch=2)) == (2, 4)
    assert position_of(certificate(VoteKind.NOTARIZE, 5, 1, 2, 3)) == (0, 5)
    assert position_of(Silenced(Epoch(3))) == (3, UINT64_MAX)
    assert position_of(Forgotten(Epoch(3), View(9))) == (3, 9)


def test_an_answer_to_the_last_blocks_finalization_may_come_as_a_sync() -> None:
    """The driver stored the epoch's last block itself while the core was finalizing it."""
    final = certificate(VoteKind.FINALIZE, 6, 1, 2, 3)
    last = Anchor(BLOCK, Height(MAINNET.epoch_blocks), Millis(GENESIS_MS + 1500), final)
    core, _ = started(anchor=last)
    assert core.instance.is_finished
    core.step(Synced(last, committee_of(1)), at(10))
    assert core.epoch == 1
    assert core.view == 1


def test_a_sync_to_where_we_are_changes_nothing() -> None:
    """The certificate of the epoch before is no certificate of this one."""
    final = certificate(VoteKind.FINALIZE, 6, 1, 2, 3)
    last = Anchor(BLOCK, Height(MAINNET.epoch_blocks), Millis(GENESIS_MS + 1500), final)
    core, _ = started(anchor=last)
    core.step(Synced(last, committee_of(1)), at(10))
    core.step(Synced(last, committee_of(1)), at(20))
    assert (core.epoch, core.view) == (1, 1)
    assert core.instance.finalization is None
