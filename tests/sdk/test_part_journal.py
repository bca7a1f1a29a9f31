"""The journal of a batch keeps its sums, also through a change that the disk refuses."""

import os
import resource
from random import Random

import pytest

from compute.sdk.buying.journal import BatchCost, JournalUnwritable, PartEntry, open_part_journal
from p2p_aios.units import ZERO_HASH


def test_the_sums_follow_each_change(tmp_path):
    chance = Random(1)
    with open_part_journal(tmp_path / "parts") as journal:
        journal.begin(ZERO_HASH, [PartEntry(0, rows, 1) for rows in (3, 4, 5)])
        assert [*map(journal.first_row, range(3))] == [0, 3, 7]
        for step in range(40):
            job, results = chance.choice([(None, b""), (ZERO_HASH, b""), (ZERO_HASH, b"done")])
            journal.note(chance.randrange(3), results, job=job, paid=step, fees=2 * step)
            parts = dict(enumerate(journal.parts))
            fetched = {number for number in parts if parts[number].is_fetched}
            assert journal.fetched_rows == sum(parts[number].rows for number in fetched)
            paid = sum(part.paid for part in journal.parts)
            assert journal.cost() == BatchCost(paid, 2 * paid, 0)


def test_a_closed_journal_is_free_although_a_new_process_has_its_file(tmp_path):
    reading, writing = os.pipe()
    with open_part_journal(tmp_path / "parts") as journal:
        journal.begin(ZERO_HASH, [PartEntry(0, 1, 1, ZERO_HASH)])
        if (child := os.fork()) == 0:
            os.read(reading, 1)
            os._exit(0)
    try:
        with open_part_journal(tmp_path / "parts") as journal:
            assert journal.has_orders
    finally:
        os.write(writing, b"!")
        os.waitpid(child, 0)
        os.close(reading)
        os.close(writing)


def test_a_refused_change_names_file_and_cause_and_loses_nothing(tmp_path):
    usual, large = resource.getrlimit(resource.RLIMIT_FSIZE), bytes(9 << 20)
    with open_part_journal(tmp_path / "parts") as journal:
        journal.begin(ZERO_HASH, [PartEntry(0, 1, 1)] * 2)
        journal.note(0, b"paid", job=ZERO_HASH)
        resource.setrlimit(resource.RLIMIT_FSIZE, (8 << 20, usual[1]))
        try:
            with pytest.raises(JournalUnwritable, match=r"/parts: .*ulimit -f"):
                journal.note(1, large, job=ZERO_HASH)
        finally:
            resource.setrlimit(resource.RLIMIT_FSIZE, usual)
        assert journal.fetched_parts == 1
    with open_part_journal(tmp_path / "parts") as journal:
        assert (journal.read("results", 0), journal.parts[1].job) == (b"paid", None)
        journal.note(1, large, job=ZERO_HASH)
