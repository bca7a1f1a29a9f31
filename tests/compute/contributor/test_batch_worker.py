"""A worker runs the batches that its owner allows, in a child process, the oldest part first."""

import json
import threading
from dataclasses import replace
from functools import partial
from unittest.mock import patch

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from compute.batch.api import choose_model
from compute.batch.calculating import answer_rows
from compute.batch.parts import decode_results, encode_results, encode_rows
from compute.contributor.api import prepare_offer
from compute.contributor.batches.pieces import PartPieces
from compute.contributor.batches.turns import PartTurns
from compute.contributor.log.listing import read_entries
from compute.contributor.log.store import SiteLog
from compute.contributor.pool.process import WorkPool
from compute.receipts import batch_program, code_digest
from compute.sdk.contributing import AllowedBases, BatchConsent, contribute
from p2p_aios.cli.worker import joining
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.chapters import FIRST_EDITIONS
from p2p_aios.ledger.compute.parts import encode_part
from p2p_aios.ledger.lookup import read_job, read_worker
from p2p_aios.types.compute import JobKind, SubmitJob
from p2p_aios.types.engines import EnginePart
from p2p_aios.types.job_work import RunJob
from p2p_aios.types.pretrained import AcceptedBases
from p2p_aios.units import AIOS, ZERO_HASH, Amount
from testnet.lab.attack.fake_rows import faking_rows
from tests.compute.contributor.test_agent import KEY, TERMS, call_agent, open_agent
from tests.compute.contributor.test_standalone import CAROL, hurry, open_rig  # noqa: F401
from tests.compute.contributor.test_worker_commands import join, options  # noqa: F401
from tests.compute.pretrained.tiny import BERT, write_pretrained
from tests.rpc.world import ALICE

ROWS = [*(json.dumps({"text": "a b " * n}).encode() for n in range(1, 10)), b"no JSON"]
PART = encode_rows(ROWS)


def make_part(folder):
    """Its arguments, and its right output."""
    spec = choose_model("embed", write_pretrained(folder, BERT)).spec
    output = encode_results(answer_rows(spec, (), ROWS, None))
    return EnginePart(spec, len(ROWS), ZERO_HASH, 0), output


def order_part(arguments):
    return SubmitJob(JobKind.BATCH, (cid_of(PART),), encode_part(arguments), Amount(AIOS), 1000)


async def test_a_worker_without_data_delivers_and_a_liar_fakes_its_share(tmp_path, caplog):
    caplog.set_level("INFO", "compute.contributor")
    arguments, output = make_part(tmp_path / "bert")
    consent, folder = BatchConsent(AllowedBases((str(tmp_path / "bert"),))), tmp_path / "worker"
    async with open_rig(tmp_path, has_events=False) as rig, trio.open_nursery() as nursery:

        async def deliver():
            (job,) = await rig.solo.act((ALICE, order_part(arguments)))
            return await rig.until(lambda: rig.read(read_job, job).receipt)

        nursery.start_soon(partial(contribute, rig.urls[0], CAROL, None, folder, batches=consent))
        await rig.until(lambda: rig.read(read_worker, CAROL.address))
        rig.solo.blobs.put(PART)
        receipt = await deliver()
        assert (rig.solo.blobs.get(receipt.output), receipt.units) == (output, len(ROWS))
        assert receipt.code == code_digest(batch_program)
        with faking_rows(0.25):
            faked = rig.solo.blobs.get((await deliver()).output)
        with patch.object(WorkPool, "answer", side_effect=Unavailable("job_failed", "a crash")):
            await rig.solo.act((ALICE, replace(order_part(arguments), window_blocks=60)))
            await rig.until(lambda: "missed its window of 60 blocks" in caplog.text)
        nursery.cancel_scope.cancel()
    assert caplog.text.count("delivered, 10 rows") == 2
    pairs = zip(*(decode_results(blob, len(ROWS)) for blob in (output, faked)), strict=True)
    assert sum(true != told for true, told in pairs) == 3
    (entry,) = read_entries(SiteLog(folder), receipt.job.hex())
    assert (entry.submitter, entry.cost) == (format_address(ALICE.address), 0)


async def test_an_old_chain_is_named_at_the_start(tmp_path):
    older = tuple(replace(e, version=2) if e.chapter == "compute" else e for e in FIRST_EDITIONS)
    async with open_rig(tmp_path, chapters=older) as rig:
        with pytest.raises(Invalid, match="a new worker needs version 5 of compute"):
            await contribute(rig.urls[0], CAROL, None, tmp_path / "w", batches=BatchConsent())


async def test_a_cluster_gets_no_batch_without_consent(tmp_path, tiny_data):
    async with open_agent(tmp_path, tiny_data) as path:
        with pytest.raises(Invalid, match="kind_not_allowed"):
            await call_agent(path, RunJob(KEY.address, TERMS, ZERO_HASH, 0, JobKind.BATCH, (), b""))


@pytest.mark.parametrize("actors", [1, 2, 3, 64])
def test_pieces_hold_each_row_once_and_get_smaller(actors):
    for count in (*range(1, 600), 65_536):
        take = partial(PartPieces(range(count), actors).take, "machine", 0)
        pieces = [piece.rows for piece in iter(take, None)]
        assert [row for rows in pieces for row in rows] == list(range(count))
        assert pieces == sorted(pieces, key=len, reverse=True)


def test_only_a_late_piece_goes_to_a_second_machine():
    pieces = PartPieces(ROWS, actors=2)
    first, second = pieces.take("off", 0), pieces.take("on", 0)
    pieces.finish(second, list(second.rows), time_s=10)
    assert pieces.take("on", 29) is pieces.take("off", 30) is None
    assert pieces.take("on", 30) is first
    assert pieces.take("third", 89) is None
    pieces.finish(first, list(first.rows), time_s=10)
    assert (pieces.is_done, pieces.results()) == (True, ROWS)


async def test_the_oldest_part_of_a_batch_comes_first_and_a_cancelled_one_never():
    turns, done, go = PartTurns(), [], threading.Event()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(turns.run, "slow", (9, 0), go.wait)
        for rank in ((7, 0), (5, 2), (5, 1)):
            await wait_all_tasks_blocked()
            nursery.start_soon(turns.run, "slow", rank, partial(done.append, rank))
        async with trio.open_nursery() as lost:
            lost.start_soon(turns.run, "slow", (1, 0), partial(done.append, "lost"))
            await wait_all_tasks_blocked()
            lost.cancel_scope.cancel()
        await turns.run("other", (10, 0), partial(done.append, "other"))
        go.set()
    assert done == ["other", (5, 1), (5, 2), (7, 0)]


def test_only_its_option_allows_batches(options, monkeypatch, tmp_path):  # noqa: F811
    def start(line):
        return join(options, "--standalone", *line.split()) or started.pop()

    started, data = [], f"--data {options.pop('--data')}"
    monkeypatch.setattr(joining, "_run", lambda config, _: started.append(config))
    del options["--ray-folder"]
    (token := tmp_path / "ray.token").write_text("ab" * 32)
    token.chmod(0o600)
    monkeypatch.setenv("AIOS_RAY_TOKEN_FILE", str(token))
    lean = start("--ray 127.0.0.2:1 --allow-batch b/* --allow-batch a/* --base-parameters-max 9")
    assert (lean.data.tables, lean.choose_kinds()) == ({}, (JobKind.STANDING, JobKind.BATCH))
    offer = prepare_offer(lean)
    assert (offer.capacity, offer.batches) == (3, AcceptedBases((), ("a", "b"), 9))
    assert lean.cluster.token_file == token
    both = start(f"{data} --allow-batch tables --threads 2")
    assert (both.choose_kinds(), both.batches) == (tuple(JobKind), BatchConsent(threads=2))
    assert prepare_offer(start(data)).capacity == 2
    for line in ("", f"{data} --kinds batch", f"{data} --threads 2", "--allow-batch *"):
        assert start(line) == 2
    for more in ("--kinds train", "--allow-study all"):
        assert start(f"--allow-batch tables {more}") == 2
