"""A worker or site that runs for months keeps nothing of finished work, and does not reread it."""

import ctypes
import os
import re
import time
from types import SimpleNamespace

from compute.contributor import commitments
from compute.contributor.batches import kept_outputs
from compute.contributor.batches.kept_outputs import KeptOutputs
from compute.contributor.batches.outcomes import AWAITED_MAX, PartOutcomes
from compute.contributor.log.store import SiteLog
from compute.contributor.standalone.unpaid_parts import OutputKeeper
from compute.contributor.studies import restoring
from compute.contributor.studies.journal import StudyJournal
from compute.contributor.studies.site import OfferedSite
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import format_address
from tests.rpc.world import ALICE

IDS = [number.to_bytes(32) for number in range(AWAITED_MAX + 1)]


async def prove_absence(*_):
    return SimpleNamespace(record=None)


EMPTY_CHAIN = SimpleNamespace(watch=SimpleNamespace(prove=prove_absence, jobs={}))


def test_a_worker_that_learns_no_outcomes_forgets_its_oldest_parts():
    outcomes = PartOutcomes(ALICE.address)
    for id in IDS:
        outcomes.expect(SimpleNamespace(id=id, nonce=0))
    assert list(outcomes._awaited) == IDS[1:]


async def test_the_output_of_a_job_that_the_chain_forgot_goes_without_a_restart(tmp_path):
    outputs = KeptOutputs(tmp_path)
    keeper = OutputKeeper(SimpleNamespace(outputs=outputs, address=ALICE.address))
    outputs.put(IDS[0], b"old")
    (old,) = (tmp_path / kept_outputs.FOLDER).iterdir()
    os.utime(old, (0, time.time() - 2 * kept_outputs.AGE_S_MAX))
    outputs.put(IDS[1], b"its node may be behind")
    await keeper._find_due(EMPTY_CHAIN)
    assert list(outputs.cids()) == [IDS[1]]


def test_finished_work_leaves_no_compiled_pattern(tmp_path, monkeypatch):
    def note_pattern(pattern, *arguments, **options):
        patterns.append(pattern)
        return compile_pattern(pattern, *arguments, **options)

    def finish(id):
        outputs.put(id, b"output")
        outputs.remove(id)
        update = commitments.make_committed(id, 0, cid_of(id), b"update")
        store.save(update)
        store.save_note(update, "note", b"")
        assert store.find_last(id, 0) == update
        assert store.find_last(id, 1) is None

    monkeypatch.setattr(commitments, "COMMITMENTS_KEPT_MAX", 1)
    outputs, store = KeptOutputs(tmp_path), commitments.CommitmentStore(tmp_path / "updates")
    patterns, compile_pattern = [], re.compile
    monkeypatch.setattr(re, "compile", note_pattern)
    for id in map(sha256, IDS[:3]):
        patterns.clear()
        finish(id)
    assert (patterns, outputs.cids()) == ([], {})
    assert len(list((tmp_path / "updates").iterdir())) == 2


async def test_a_site_forgets_the_studies_that_it_has_never_begun(tmp_path):
    StudyJournal(tmp_path, IDS[0]).create()
    holdings = SimpleNamespace(folder=tmp_path, unlisted=set(IDS[:2]))
    site = SimpleNamespace(holdings=holdings, _open={}, _ended={})
    await OfferedSite._close_ended(site, EMPTY_CHAIN)
    assert holdings.unlisted == {IDS[0]}


def test_a_note_of_the_log_is_read_again_only_for_new_names(tmp_path, monkeypatch):
    log, submitter, counts = SiteLog(tmp_path, ALICE.address), format_address(ALICE.address), []
    run = log.run

    def counting(statement, *values):
        rows = run(statement, *values)
        if "instr(facts" in statement:
            counts.append(len(rows))
        return rows

    monkeypatch.setattr(log, "run", counting)
    for id in IDS[:3]:
        log.note(id, submitter=submitter, submitter_name="")
        log.add_names({})
        log.add_names({"another": "Clinic"})
    assert counts == [1, 1, 1]
    log.add_names({submitter: "University"})
    assert {log.facts(id)["submitter_name"] for id in IDS[:3]} == {"University"}


def test_a_look_at_the_witness_does_not_open_the_c_library_again(tmp_path, monkeypatch):
    monkeypatch.delattr(ctypes, "CDLL")
    assert restoring._identify(tmp_path) is not None
