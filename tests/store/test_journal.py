"""The journal keeps every record that `append` returned for, whatever a crash does to its tail."""

import os
import shutil
import time
from pathlib import Path

import pytest

from p2p_aios.consensus.records import Forgotten, JournalRecord, Restored, Silenced
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Corrupt, Unavailable
from p2p_aios.store.journal import Journal, open_journal
from p2p_aios.types.block import Block, Header, Proposal, transactions_root
from p2p_aios.types.vote import Ballot, Certificate, Vote, VoteKind
from p2p_aios.units import (
    UINT64_MAX,
    ZERO_HASH,
    Address,
    Epoch,
    Hash,
    Height,
    Millis,
    Signature,
    View,
)

SIGNATURE = Signature(b"\x01" * 64)


def vote(view: int, epoch: int = 0) -> Vote:
    ballot = Ballot(VoteKind.NULLIFY, Epoch(epoch), View(view), ZERO_HASH)
    return Vote(ballot, 0, SIGNATURE)


def proposal(view: int, body: tuple[bytes, ...] = (b"x",)) -> Proposal:
    header = Header(
        chain_id=sha256(b"chain"),
        height=Height(view),
        epoch=Epoch(0),
        view=View(view),
        parent=ZERO_HASH,
        timestamp_ms=Millis(1),
        proposer=Address(bytes(20)),
        reveal=ZERO_HASH,
        tx_root=transactions_root(body),
        receipts_root=ZERO_HASH,
        state_root=ZERO_HASH,
        pash_root=ZERO_HASH,
        committee_hash=ZERO_HASH,
    )
    return Proposal(Block(header, body), View(view), View(view - 1), vote(view))


def certificate(view: int) -> Certificate:
    ballot = Ballot(VoteKind.NOTARIZE, Epoch(0), View(view), Hash(b"\x02" * 32))
    return Certificate(ballot, (0, 2), (SIGNATURE, SIGNATURE))


def forgotten(view: int) -> Forgotten:
    return Forgotten(Epoch(0), View(view))


def reopened(folder: Path) -> list[JournalRecord]:
    journal = open_journal(folder)
    records = list(journal.replay())
    journal.close()
    return records


def written(
    folder: Path, *batches: list[JournalRecord], segment_bytes_max: int = 1 << 20
) -> Journal:
    journal = open_journal(folder, segment_bytes_max)
    for batch in batches:
        journal.append(batch)
    return journal


def the_segment(folder: Path) -> Path:
    (path,) = folder.glob("*.journal")
    return path


def test_what_was_appended_comes_back_in_order(tmp_path: Path) -> None:
    records = [proposal(1), vote(1), certificate(1), Silenced(Epoch(0))]
    journal = written(tmp_path, records[:2], [], records[2:])
    assert list(journal.replay()) == records
    journal.append([vote(2)])
    journal.close()
    assert reopened(tmp_path) == [*records, vote(2)]


def test_a_torn_last_append_is_cut_off_whole_at_every_length(tmp_path: Path) -> None:
    written(tmp_path, [vote(1)]).close()
    whole = the_segment(tmp_path).stat().st_size
    written(tmp_path, [proposal(2), vote(2)]).close()
    data = the_segment(tmp_path).read_bytes()
    for length in [*range(whole, whole + 12), *range(whole + 12, len(data), 37), len(data) - 1]:
        for zeros in (0, 65_536):
            the_segment(tmp_path).write_bytes(data[:length] + bytes(zeros))
            assert reopened(tmp_path) == [vote(1)]
            assert the_segment(tmp_path).stat().st_size == whole


def test_a_torn_append_whose_pages_never_came_is_cut_off(tmp_path: Path) -> None:
    written(tmp_path, [vote(1)]).close()
    whole = the_segment(tmp_path).stat().st_size
    written(tmp_path, [proposal(2), vote(2)]).close()
    data = bytearray(the_segment(tmp_path).read_bytes())
    data[whole : whole + 40] = bytes(40)
    the_segment(tmp_path).write_bytes(data)
    assert reopened(tmp_path) == [vote(1)]


def test_appending_goes_on_after_a_torn_tail(tmp_path: Path) -> None:
    written(tmp_path, [vote(1)], [vote(2)]).close()
    path = the_segment(tmp_path)
    path.write_bytes(path.read_bytes()[:-1])
    journal = written(tmp_path, [vote(3)])
    assert list(journal.replay()) == [vote(1), vote(3)]
    journal.close()
    assert reopened(tmp_path) == [vote(1), vote(3)]


def test_damage_before_the_tail_is_corrupt_wherever_it_is(tmp_path: Path) -> None:
    written(tmp_path, [vote(1)], [vote(2)]).close()
    before_last = the_segment(tmp_path).stat().st_size
    written(tmp_path, [vote(3)]).close()
    data = the_segment(tmp_path).read_bytes()
    for position in range(0, before_last, 7):
        damaged = bytearray(data)
        damaged[position] ^= 0x40
        the_segment(tmp_path).write_bytes(damaged)
        with pytest.raises(Corrupt, match="journal_damaged"):
            reopened(tmp_path)
    the_segment(tmp_path).write_bytes(data)
    assert reopened(tmp_path) == [vote(1), vote(2), vote(3)]


def test_damage_in_an_older_segment_is_corrupt_even_at_its_end(tmp_path: Path) -> None:
    written(tmp_path, [vote(1)], [vote(2)], segment_bytes_max=1).close()
    first = min(tmp_path.glob("*.journal"))
    first.write_bytes(first.read_bytes()[:-1])
    with pytest.raises(Corrupt, match="journal_damaged"):
        reopened(tmp_path)


def test_a_missing_segment_is_corrupt(tmp_path: Path) -> None:
    written(tmp_path, [vote(1)], [vote(2)], [vote(3)], segment_bytes_max=1).close()
    sorted(tmp_path.glob("*.journal"))[1].unlink()
    with pytest.raises(Corrupt, match="missing"):
        reopened(tmp_path)


def test_a_crash_while_a_segment_is_begun_loses_nothing(tmp_path: Path) -> None:
    written(tmp_path, [vote(1)], segment_bytes_max=1).close()
    begun = max(tmp_path.glob("*.journal"))
    header = begun.read_bytes()
    for length in range(len(header)):
        begun.write_bytes(header[:length])
        assert reopened(tmp_path) == [vote(1)]
        assert not begun.exists()


def test_bytes_that_strangers_choose_never_pass_for_a_frame(tmp_path: Path) -> None:
    """A transaction that holds a copy of a real frame, inside a torn append, stays torn."""
    written(tmp_path, [vote(1)]).close()
    start = the_segment(tmp_path).stat().st_size
    written(tmp_path, [vote(2)]).close()
    frame = the_segment(tmp_path).read_bytes()[start:]
    written(tmp_path, [proposal(3, (frame * 3,)), vote(3)]).close()
    path = the_segment(tmp_path)
    path.write_bytes(path.read_bytes()[:-1])
    assert reopened(tmp_path) == [vote(1), vote(2)]


def test_cut_deletes_only_old_segments_with_nothing_newer(tmp_path: Path) -> None:
    batches = [[vote(1)], [vote(9)], [vote(2)], [vote(3)]]
    journal = written(tmp_path, *batches, segment_bytes_max=1)
    journal.cut((Epoch(0), View(3)))
    assert list(journal.replay()) == [vote(9), vote(2), vote(3), forgotten(3)]
    journal.cut((Epoch(0), View(9)))
    journal.append([vote(10)])
    assert list(journal.replay()) == [forgotten(9), vote(10)]
    journal.close()
    assert reopened(tmp_path) == [forgotten(9), vote(10)]


class Killed(BaseException):
    pass


@pytest.mark.parametrize("deletions", [0, 1, 2, 3])
def test_a_journal_says_what_it_forgot_before_it_does(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, deletions: int
) -> None:
    batches = [[vote(view)] for view in (1, 2, 3, 4)]
    journal = written(tmp_path, *batches, segment_bytes_max=1)
    real, left = Path.unlink, [None] * deletions

    def unlink(path: Path) -> None:
        if not left:
            raise Killed
        left.pop()
        real(path)

    with monkeypatch.context() as patch:
        patch.setattr(Path, "unlink", unlink)
        try:
            journal.cut((Epoch(0), View(3)))
        except Killed:
            assert deletions < 3
    journal.close()
    kept = [vote(view) for view in (1, 2, 3, 4)][deletions:]
    assert reopened(tmp_path) == [*kept, forgotten(3)]


def test_nothing_is_said_to_be_forgotten_where_nothing_goes(tmp_path: Path) -> None:
    journal = written(tmp_path, [vote(1)])
    journal.cut((Epoch(0), View(9)))
    journal.close()
    assert reopened(tmp_path) == [vote(1)]


@pytest.mark.parametrize("call", ["fsync", "write"])
def test_a_disk_that_fills_up_at_a_new_segment_closes_the_journal(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, call: str
) -> None:
    """The record itself is durable; the segment after it cannot be begun."""
    journal = written(tmp_path, segment_bytes_max=1)
    real = getattr(os, call)

    def fill_up(*arguments: object) -> object:
        if call == "fsync" or len(list(tmp_path.glob("*.journal"))) > 1:
            raise OSError(28, "No space left on device")
        return real(*arguments)

    with monkeypatch.context() as patch:
        patch.setattr(os, call, fill_up)
        with pytest.raises(Corrupt, match="journal_unwritable"):
            journal.append([vote(1)])
    assert reopened(tmp_path) == [vote(1)]


def test_a_folder_that_cannot_be_made_is_told(tmp_path: Path) -> None:
    (tmp_path / "file").write_bytes(b"")
    with pytest.raises(Corrupt, match="journal_unwritable"):
        open_journal(tmp_path / "file" / "journal")


def test_what_a_reopened_journal_tells_is_durable(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Whoever wrote it may have been killed between writing and syncing."""
    written(tmp_path, [vote(1)]).close()
    synced: list[int] = []
    real = os.fsync
    monkeypatch.setattr(
        os, "fsync", lambda file: (synced.append(os.fstat(file).st_ino), real(file))
    )
    open_journal(tmp_path).close()
    assert the_segment(tmp_path).stat().st_ino in synced


def test_opening_a_journal_in_use_touches_nothing(tmp_path: Path) -> None:
    """What looks like a torn segment may be one that its owner is just beginning."""
    journal = written(tmp_path, [vote(1)])
    begun = tmp_path / f"{2:016d}.journal"
    begun.write_bytes(b"")
    with pytest.raises(Unavailable, match="journal_in_use"):
        open_journal(tmp_path)
    assert begun.exists()
    journal.close()


def test_a_later_epoch_outranks_any_view_of_an_earlier_one(tmp_path: Path) -> None:
    journal = written(tmp_path, [vote(1, epoch=1)], [vote(2, epoch=1)], segment_bytes_max=1)
    journal.cut((Epoch(0), View(UINT64_MAX)))
    assert list(journal.replay()) == [vote(1, epoch=1), vote(2, epoch=1)]
    journal.close()


def test_two_validators_cannot_share_a_journal(tmp_path: Path) -> None:
    journal = written(tmp_path, [vote(1)])
    with pytest.raises(Unavailable, match="journal_in_use"):
        open_journal(tmp_path)
    journal.close()
    assert reopened(tmp_path) == [vote(1)]


def test_a_disk_that_refuses_closes_the_journal(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    journal = written(tmp_path, [vote(1)])

    def refuse(_: int) -> None:
        raise OSError(28, "No space left on device")

    with monkeypatch.context() as patch:
        patch.setattr(os, "fdatasync", refuse)
        with pytest.raises(Corrupt, match="journal_unwritable"):
            journal.append([vote(2)])
    assert reopened(tmp_path)[:1] == [vote(1)]


def test_append_is_durable_before_it_returns(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    synced: list[int] = []
    real = os.fdatasync
    monkeypatch.setattr(os, "fdatasync", lambda file: (synced.append(file), real(file))[1])
    journal = written(tmp_path, [vote(1), vote(2)])
    assert len(synced) == 1
    journal.close()


def test_small_appends_seldom_change_the_size_of_the_file(tmp_path: Path) -> None:
    journal, sizes = written(tmp_path), set()
    records = [vote(view) for view in range(1, 800)]
    for record in records:
        journal.append([record])
        sizes.add(the_segment(tmp_path).stat().st_size)
    assert len(sizes) == 2
    assert list(journal.replay()) == records
    journal.close()


def is_copy(folder: Path) -> bool:
    journal = open_journal(folder)
    journal.close()
    return journal.is_copy


@pytest.mark.parametrize("copy", [shutil.copy, shutil.copy2, os.link])
def test_a_copy_is_known_until_it_is_adopted(tmp_path: Path, copy) -> None:
    original, moved, saved = tmp_path / "original", tmp_path / "moved", tmp_path / "saved"
    written(original, [vote(1)]).close()
    original.rename(moved)
    assert not is_copy(moved)
    time.sleep(0.02)  # the times of files may be coarse
    shutil.copytree(moved, saved, copy_function=copy)
    assert [is_copy(saved), is_copy(saved)] == [True, True]
    journal = open_journal(saved)
    journal.adopt([Restored()])
    journal.close()
    assert not is_copy(saved)
    assert reopened(saved) == [vote(1), Restored()]


def test_a_copy_that_is_put_back_over_the_original_is_known(tmp_path: Path) -> None:
    original, saved = tmp_path / "original", tmp_path / "saved"
    written(original, [vote(1)]).close()
    shutil.copytree(original, saved)
    written(original, [vote(2)]).close()
    shutil.copytree(saved, original, dirs_exist_ok=True)
    assert is_copy(original)
