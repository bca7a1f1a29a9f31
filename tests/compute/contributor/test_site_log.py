"""The log has all that leaves, before it leaves, and the chain shows what it lacks."""

import ast
import csv
import re
import shutil
import subprocess
import sys
from dataclasses import replace
from functools import partial
from importlib import import_module
from pathlib import Path

import numpy as np
import pytest
import trio

from compute import contributor
from compute.contributor.agent import Agent, Policy
from compute.contributor.approval.desk import RequestDesk
from compute.contributor.assigned_jobs import AssignedJobs
from compute.contributor.log import checking
from compute.contributor.log.kinds import LABELS, SentMessage
from compute.contributor.log.listing import (
    find_request,
    format_epsilon,
    read_entries,
    summarize,
    write_csv,
)
from compute.contributor.log.standing import count_missing, read_dropped
from compute.contributor.log.store import LOG, SiteLog
from compute.contributor.refusals import NEUTRAL
from compute.contributor.requests import default_answers
from compute.exact.shard import make_shard, write_shard
from compute.receipts import make_receipt
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Corrupt, Invalid, Unavailable
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.signing import choose_terms
from p2p_aios.sdk import Client
from p2p_aios.types.action import Action
from p2p_aios.types.compute import EvaluateArguments, JobKind, StandingArguments, SubmitReceipt
from p2p_aios.types.gateway import AgentCall
from p2p_aios.types.history import AccountHistory, HistoryEntry, HistoryPlace
from p2p_aios.types.learning import DecideTask
from p2p_aios.types.money import Transfer
from p2p_aios.types.sites import DescribeSite, ReportPresence
from p2p_aios.types.studies import StudyStatus
from p2p_aios.types.transaction import check_transaction
from p2p_aios.units import AIOS, ZERO_HASH
from tests.compute.contributor import test_agent as asking
from tests.compute.contributor.test_charging import JOB
from tests.compute.contributor.test_masked_rounds import FIRST, hospitals
from tests.compute.contributor.test_standalone import CAROL, open_rig
from tests.compute.contributor.test_study_site import hurry, open_consortium  # noqa: F401
from tests.live.aios_here import AiosHere
from tests.rpc.world import ALICE

SOURCES = {path: path.read_text() for path in Path(contributor.__file__).parent.rglob("*.py")}
POLICY = Policy(asking.CHAIN, asking.FEE_MAX, asking.KINDS, asking.AGREED)
BLOBS = (asking.BASE, write_shard(make_shard(np.zeros((4, 3), np.float32), np.arange(4) % 2)))
EVALUATION = asking.receipt_for(JobKind.EVALUATE, EvaluateArguments(asking.SPEC), BLOBS)
STANDING = asking.receipt_for(JobKind.STANDING, StandingArguments(ZERO_HASH, 0), ())


def test_one_place_signs_and_one_uploads():
    ways = r"\b(sign_transaction|put_blob|blobs\.put\w*|client\.(?:send\w*|replace))\("
    calls = [(path.name, way) for path, text in SOURCES.items() for way in re.findall(ways, text)]
    assert sorted(calls) == [("agent.py", "sign_transaction"), ("performing.py", "put_blob")]


def test_no_action_of_a_contributor_is_taken_for_one_of_its_owner():
    imported = [
        getattr(import_module(node.module), alias.name, None)
        for text in SOURCES.values()
        for node in ast.parse(text).body
        if isinstance(node, ast.ImportFrom) and node.module.startswith("p2p_aios.types")
        for alias in node.names
    ]
    names = {it.__name__ for it in imported if isinstance(it, type) and issubclass(it, Action)}
    # The owner's own command signs OfferRows.
    assert names - LABELS.keys() <= {"Action", "OfferRows", "SubmitTask", "SubmitStudy"}


async def test_a_masked_round_has_one_entry_for_each_step_in_spite_of_restarts(tmp_path):
    async with hospitals(tmp_path) as world:
        await world.submit(has_guarantee=True)
        for _ in range(3):
            await world.step()
        await world.finish()
        keys, shares, update, unmasking = entries = read_entries(world.agent(FIRST).log)
        spent = format_epsilon(world.spent(FIRST)[0])
    assert {it.epsilon for it in (keys, shares, unmasking)} == {"uses no rows"}
    assert (update.what, update.rows, update.epsilon) == ("update: masked", 100, spent)
    assert summarize(entries)[world.task.hex()][-1] == spent


async def test_a_cluster_gets_nothing_that_is_not_logged(tmp_path, tiny_data):
    agent = Agent(asking.KEY, POLICY, tiny_data, tmp_path, None)

    async def ask(asked, blob):
        call = schema.decode(AgentCall, schema.encode(AgentCall(1, asked)))
        await default_answers(agent).find(call.request)[1](asked, [blob])

    await ask(JOB, asking.BASE)
    with pytest.raises(Invalid, match="blob_mismatch"):
        await ask(asking.TRAIN, b"other")
    result, refusal = read_entries(agent.log)
    assert (result.rows, result.cost) == (len(tiny_data.y), agent.budget.statement.spent)
    assert result.epsilon.startswith("not guaranteed: ")
    assert refusal.what == "refusal to the cluster: blob_mismatch"


def test_nothing_is_signed_without_the_log_and_a_retry_is_no_new_entry(tmp_path):
    agent, terms = Agent(asking.KEY, POLICY, None, tmp_path, None), asking.TRAIN.terms
    agent.log.run("PRAGMA query_only = ON")
    assert (tmp_path / "log.spare").exists()
    with pytest.raises(Unavailable, match="site_log_unusable"):
        agent.sign(terms, ReportPresence())
    assert not (tmp_path / "log.spare").exists()
    agent.log.close()
    for nonce in (1, 1, 2):
        agent.sign(replace(terms, nonce=nonce), ReportPresence())
    assert len(read_entries(agent.log)) == 1
    assert not [path for path in tmp_path.glob(f"{LOG}*") if path.stat().st_mode & 0o077]
    agent.log.close()
    agent.log.path.write_bytes(b"other" * 200)
    with pytest.raises(Corrupt, match="site_log_corrupt"):
        agent.sign(terms, ReportPresence())


def test_a_decision_that_is_made_again_is_a_new_entry(tmp_path):
    agent = Agent(asking.KEY, POLICY, None, tmp_path, None)
    for nonce, refusal in enumerate((None, None, NEUTRAL, None)):
        agent.log.note(ZERO_HASH, approval=str(nonce))
        agent.sign(replace(asking.TRAIN.terms, nonce=nonce), DecideTask(ZERO_HASH, refusal))
    assert [entry.approval for entry in read_entries(agent.log)] == ["0", "2", "3"]


def test_a_kill_loses_nothing_and_a_torn_end_only_its_own_write(tmp_path):
    program = """if True:
        import os, pathlib, sys
        import compute.contributor.api
        from compute.contributor.log.store import SiteLog
        assert not {"starlette", "p2p_aios.rpc.server"} & sys.modules.keys()
        log = SiteLog(pathlib.Path(sys.argv[1]), bytes(20))
        for blob in (b"1", b"22", b"333"):
            log.record_blob(blob)
        os.kill(os.getpid(), 9)"""
    assert subprocess.call([sys.executable, "-c", program, tmp_path / "whole"]) == -9
    tail = shutil.copytree(tmp_path / "whole", tmp_path / "torn") / f"{LOG}-wal"
    tail.write_bytes(tail.read_bytes()[:-100])
    for name, sizes in (("whole", [1, 2, 3]), ("torn", [1, 2])):
        assert [entry.bytes for entry in read_entries(SiteLog(tmp_path / name))] == sizes


def test_a_spreadsheet_runs_no_name(tmp_path):
    log, path = SiteLog(tmp_path, ALICE.address), tmp_path / "log.csv"
    log.note(ZERO_HASH, submitter_name="=1+1", columns=["@x", "y"])
    log.record(SentMessage("", "FutureKind", ZERO_HASH.hex()), 1)
    for entries in ([], read_entries(log)):
        with path.open("wb") as file:
            write_csv(entries, file)
    (row,) = csv.DictReader(path.read_text("utf-8-sig").splitlines())
    assert (row["submitter_name"], row["columns"]) == ("'=1+1", "'@x, y")
    assert row["epsilon"] == "no ε holds"


async def test_a_study_is_logged_before_each_upload_and_gets_its_blocks(tmp_path, monkeypatch):
    put, unlogged = Client.put_blob, []

    async def put_logged(client, blob):
        cids = {it.cid for folder in sites.folders for it in read_entries(SiteLog(folder))}
        unlogged.extend({format_cid(cid := await put(client, blob))} - cids)
        return cid

    monkeypatch.setattr(Client, "put_blob", put_logged)
    monkeypatch.setattr(checking, "PAUSE_S", 0.3)
    async with open_consortium(tmp_path) as sites:
        await sites.start(0, needs_approval=True)
        id, desk = await sites.submit(), RequestDesk(sites.folders[0])
        filed = await sites.rig.until(lambda: desk.latest(id))
        desk.approve(filed.id, "a test")
        assert await sites.ending(id) is StudyStatus.DONE
        log = SiteLog(sites.folders[0])
        await sites.rig.until(lambda: all(entry.block for entry in read_entries(log)))
        join, *_, result = (await sites.aios("worker", "log", filed.id))["entries"]
    assert not unlogged
    assert join["approval"] == result["approval"] == filed.request.digest.hex()
    assert (result["what"], result["epsilon"]) == ("encrypted result", "no ε holds")
    assert (result["rows"], sorted(result["columns"])) == (29, ["x", "y"])
    assert result["submitter"] == format_address(ALICE.address)


UPDATE = "WHERE kind = 'RevealUpdate'"
LAST = "WHERE nonce >= (SELECT nonce FROM included WHERE message LIKE '%RevealUpdate%')"
RESTORED = (
    f"DELETE FROM entries {UPDATE}",
    "UPDATE sqlite_sequence SET seq = seq - 1",
    *(f"DELETE FROM {table} {LAST}" for table in ("signed", "included")),
)


async def history(rig, *_):
    """A solo chain keeps none. This one lies in all but the ids, and has those of others."""
    async with Client(rig.urls[1]) as client:
        blocks = [await client.block(at + 1) for at in range(rig.solo.chain.tip.height)]
    ids = [id for block in blocks for id in block.transaction_ids]
    told = (HistoryEntry(HistoryPlace(1, 0), 0, "x", id, "ok", 0, 0, 0, None) for id in ids)
    return AccountHistory(tuple(told), 1, 1)


async def test_the_chain_shows_what_the_log_lacks(tmp_path, monkeypatch):
    # As if it were killed, so that the update is the last entry.
    monkeypatch.setattr("compute.contributor.registration.STOPPING_S", 0)

    async def check(*edits):
        shutil.rmtree(copy := tmp_path / "copy", ignore_errors=True)
        log = SiteLog(shutil.copytree(folder, copy) if edits else folder)
        for edit in edits:
            log.run(edit)
        words = ("--rpc", rig.urls[0], "worker", "log", "--check", "--folder", log.path.parent)
        status, out, errors = await trio.to_thread.run_sync(partial(AiosHere({}).run, *words))
        assert ("✗" in out) == ("site_log_differs" in errors), errors
        assert [mark for mark in "✓?✗" if f"\n{mark} " in out] == [{0: "✓", 1: "✗", 3: "?"}[status]]
        return out

    async with open_rig(tmp_path) as rig:
        async with rig.contributing():
            await rig.until_seat(await rig.submit(), "update")
        await rig.solo.act((CAROL, Transfer(ALICE.address, 1)))
        folder = tmp_path / "worker"
        assert "\n? " in await check(), "only a history finds the owner's own command"
        rig.first.history = partial(history, rig)
        assert re.search("not logged: 1 Transfer\n✓", said := await check()), said
        assert "✗ the log lacks what block" in await check(*RESTORED)
        assert "differs from block" in await check("UPDATE included SET block = 1")
        assert "1 removed" in await check("UPDATE sqlite_sequence SET seq = seq + 1")
        unsent = "INSERT INTO entries VALUES (NULL, 'a', 'AnswerStep', '', 0, '', '', 0, 1, NULL)"
        assert "may have left anyway: 1\n✓" in await check(unsent)
        # As in a folder of a release that kept no log.
        late = await check(*RESTORED, "UPDATE site SET first_nonce = NULL")
        assert re.search(r"(?s)before this log began, and not in it: 1.*\n\?", late)
        rig.first.transaction = lambda _: trio.lowlevel.checkpoint()
        assert re.search("(?s)proven earlier.*✓", await check())
        assert "differs from block" in await check(f"UPDATE entries SET cid = '' {UPDATE}")
        assert re.search(r"(?s)not in the log either.*\n\?", await check(*RESTORED))
        assert "no longer be checked: 1\n?" in await check("DELETE FROM included WHERE nonce = 0")


async def test_a_sign_of_life_is_counted_and_proven_once_and_shows_a_deleted_log(tmp_path):
    async with open_rig(tmp_path) as rig, Client(rig.urls[0]) as plain:
        chain, genesis = await plain.chain()
        agent = Agent(CAROL, replace(POLICY, chain_id=chain), None, tmp_path, None)
        for nonce, action in enumerate([DescribeSite((), True), *[ReportPresence()] * 3]):
            terms = choose_terms(chain, genesis.params, rig.solo.chain.tip.height, nonce, action)
            await plain.submit(agent.sign(terms, action).answer.raw)
            await rig.solo.finalize()
        async with Client(rig.urls[0], checked=genesis) as client:
            first, second = [await checking.check_log(agent.log, client) for _ in range(2)]
            assert (first.proven_now, second.proven_now, second.is_complete) == (4, 1, True)
            assert read_entries(agent.log)[-1].what == "sign of life (3 times)"
            rig.first.history = partial(history, rig)
            (anew := SiteLog(tmp_path / "anew", CAROL.address)).record_blob(b"begins it")
            assert len((await checking.check_log(anew, client)).mismatches) == 4


async def test_old_receipts_of_standing_work_go_and_the_check_still_holds(tmp_path, monkeypatch):
    async def deliver(nonce):
        """Somebody has ordered the third job. The last one is signed three times."""
        job = EVALUATION if nonce == 2 else STANDING
        like = SubmitReceipt(make_receipt(job, cid_of(b""), 2**40))
        terms = choose_terms(chain, genesis.params, rig.solo.chain.tip.height, nonce, like)
        asked = replace(job, worker=CAROL.address, terms=terms, job=sha256(b"%d" % min(nonce, 6)))
        raw = (await jobs.run(asked, BLOBS[: len(job.inputs)])).answer.raw
        await rig.solo.finalize([check_transaction(raw, chain, RULEBOOK.vocabulary)])

    async def connect():
        return client

    monkeypatch.setattr(checking, "PAUSE_S", 0.01)
    monkeypatch.setattr(checking, "RECENT_MAX", 2)
    async with open_rig(tmp_path) as rig, Client(rig.urls[0]) as plain:
        chain, genesis = await plain.chain()
        agent = Agent(CAROL, replace(POLICY, chain_id=chain, fee_max=AIOS), None, tmp_path, None)
        jobs, log = AssignedJobs(agent), agent.log
        async with Client(rig.urls[0], checked=genesis) as client, trio.open_nursery() as nursery:
            nursery.start_soon(checking.keep_blocks, log, CAROL.address, connect)
            for nonce in range(9):
                await deliver(nonce)
                await rig.until(partial(log.run, "SELECT 1 FROM included WHERE nonce = ?", nonce))
            await rig.until(lambda: read_dropped(log) == {0, 1, 3, 4, 5, 6})
            assert [entry.entry for entry in read_entries(log)] == [3, 7]
            assert [*summarize(read_entries(log))] == ["standing", sha256(b"2").hex()]
            (standing,) = read_entries(log, find_request(log, "standing"))
            assert standing.what == "result of a job: standing work (2 times)"
            assert {entry.epsilon for entry in read_entries(log)} == {"uses no rows"}
            assert [len(log.run(f"SELECT * FROM {it}")) for it in ("dropped", "notes")] == [2, 2]
            check = await checking.check_log(log, client)
            assert (check.is_complete, check.proven_now, check.proven_earlier) == (True, 3, 6)
            log.run("DELETE FROM entries WHERE entry = 3")
            assert "1 removed" in (await checking.check_log(log, client)).mismatches[-1]
            nursery.cancel_scope.cancel()


def test_a_log_of_an_earlier_release_has_dropped_nothing(tmp_path):
    (log := SiteLog(tmp_path, CAROL.address)).record_blob(b"begins it")
    log.run("DROP TABLE dropped")
    assert (read_dropped(SiteLog(tmp_path)), count_missing(SiteLog(tmp_path))) == (set(), 0)
