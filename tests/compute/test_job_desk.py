"""Uploads, the quota, ids and turns of `job.run`. No job here gets beyond loading its model."""

import os
import shutil
from contextlib import asynccontextmanager
from types import SimpleNamespace

import httpx
import pytest
import trio

from compute.service import course, desk, phases
from compute.service.book import BookedJob, JobBook
from compute.service.models import ServedModels
from p2p_aios.codec import cbor
from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid
from p2p_aios.node.serving.job_child import sweep_jobs
from p2p_aios.rpc.jsonrpc import dispatch
from p2p_aios.sdk import Client
from p2p_aios.sdk.node_jobs import cancel_node_job, list_node_jobs, locate_node_job, read_node_job
from p2p_aios.system.job_disk import JobDisk
from p2p_aios.types.node_jobs import (
    ENDED,
    JobPlace,
    JobProgress,
    JobTicket,
    NodeJobState,
    NodeJobTask,
    QuotedJob,
)
from tests.compute.serving_jobs import FILE_BYTES, TOKEN, serving_jobs

EMBEDDING = {"task": "embed", "model": "encoder"}


@pytest.fixture(autouse=True)
def endless_loading(monkeypatch):
    monkeypatch.setattr(ServedModels, "open", lambda *_: trio.sleep_forever())


@asynccontextmanager
async def calling(folder, **settings):
    headers = {"authorization": f"Bearer {TOKEN}"}
    async with (
        serving_jobs(folder, **settings) as url,
        Client(url, TOKEN) as client,
        httpx.AsyncClient(base_url=url, headers=headers, timeout=60, trust_env=False) as http,
    ):
        yield client, http


async def run(client, **params):
    return (await client.request("job.run", JobTicket, **EMBEDDING | params)).id


async def put(http, content, **options):
    """The CID, or the code of the refusal."""
    answer = (await http.put("/job/file", content=content, **options)).json()
    return answer.get("cid") or answer["error"]["data"]["code"]


async def test_a_file_is_kept_once_and_as_long_as_a_job_needs_it(tmp_path):
    def age_and_sweep():
        for mark in tmp_path.glob(f"*/{ENDED}"):
            os.utime(mark, (0, 0))
        sweep_jobs(tmp_path)

    used, unused, third = (letter * FILE_BYTES for letter in (b"a", b"b", b"c"))
    async with calling(tmp_path) as (client, http):
        assert await put(http, used) == await put(http, used) == format_cid(cid_of(used))
        assert not await client.has_blob(cid_of(used))
        ids = [await run(client, file=format_cid(cid_of(used))) for _ in range(3)]
        assert await put(http, unused) == format_cid(cid_of(unused))
        sweep_jobs(tmp_path)
        assert await put(http, third) == "jobs_storage_full"
        age_and_sweep()
        with pytest.raises(Invalid, match="data_file_missing"):
            await run(client, file=format_cid(cid_of(unused)))
        assert await put(http, third) == format_cid(cid_of(third))
        for id in ids:
            assert (await http.get(f"/job/{id.hex()}/input")).content == used
            await cancel_node_job(client, id, 60)
            age_and_sweep()
    assert [*tmp_path.glob("*/")] == []


async def test_a_refused_or_broken_upload_leaves_nothing(tmp_path, monkeypatch):
    async def break_off():
        yield b"a"
        while not any(tmp_path.glob("draft-*/*")):
            await trio.sleep(0.01)
        raise EOFError

    async with calling(tmp_path) as (_, http):
        assert await put(http, b"a", headers={"authorization": ""}) == "unauthorized"
        assert await put(http, bytes(FILE_BYTES + 1)) == "body_too_large"
        with pytest.raises(EOFError):
            await put(http, break_off(), headers={"content-length": "9"})
        monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=3))
        assert await put(http, b"text") == "disk_full"
        with trio.fail_after(60):
            while any(tmp_path.glob("*/")):
                await trio.sleep(0.01)


def test_the_quota_counts_files_and_what_is_still_to_come(tmp_path):
    disk, job, other = JobDisk(tmp_path, 100, 100), tmp_path / "job", tmp_path / "other"
    (job / "model").mkdir(parents=True)
    other.mkdir()
    disk.claim(job, 60)
    for written, room in ((10, 40), (70, 30)):
        (job / "model/weights").write_bytes(bytes(written))
        with pytest.raises(Invalid, match="jobs_storage_full"):
            disk.claim(other, room + 1)
        disk.claim(other, room)


async def test_large_jobs_leave_turns_for_small_ones(tmp_path, monkeypatch):
    monkeypatch.setattr(course, "SMALL_BYTES_MAX", 100)
    async with calling(tmp_path) as (client, _):
        large = [await run(client, rows=["a" * 100]) for _ in range(desk.RUNNING_JOBS_MAX)]
        ids = large[-1], await run(client, rows=["a"])
        told = [(await read_node_job(client, id, 100)).progress.phase for id in ids]
    assert told == ["waiting for its turn", "loading the model"]


async def test_the_list_has_pages_and_no_quotes(tmp_path, monkeypatch):
    monkeypatch.setattr(desk, "QUOTE_WAIT_MS", 0)
    async with calling(tmp_path) as (client, _):
        ids = [await run(client, rows=["a"]) for _ in range(3)]
        for _ in range(2):
            slow = await client.request("job.quote", QuotedJob, **EMBEDDING, rows=["a"])
        assert (slow.quote, slow.progress.phase) == (None, "loading the model")
        assert len([*tmp_path.glob("*/")]) == 4, "the second call has joined the first"
        first = await list_node_jobs(client, limit=2)
        second = await list_node_jobs(client, first.next, 2)
        assert ([job.id for job in first.jobs + second.jobs], second.next) == (ids[::-1], None)
        await cancel_node_job(client, ids[1], 60)
        (job,) = (await list_node_jobs(client, is_open=False)).jobs
        assert (job.id, job.task, job.model) == (ids[1], NodeJobTask.EMBED, "encoder")


async def test_an_old_request_id_matches_but_no_guess_finds_a_job(tmp_path):
    old, guess = sha256(b"job.run old"), sha256(b"job.run new")
    released_call = cbor.encode([1, "encoder", ['"a"'], None, "", "old", "null"])
    book = JobBook(tmp_path, 1, ())
    book.add(BookedJob(old, sha256(released_call), NodeJobTask.EMBED, "encoder", ""))
    book.note(old, state=NodeJobState.CANCELLED, batch=bytes(32))
    book.database.close()
    folder = shutil.copytree(tmp_path, tmp_path / "next")
    async with calling(folder, is_confidential=True) as (client, http):
        assert await run(client, rows=["a"], request_id="old") == old
        assert not (await read_node_job(client, old)).confidential
        new = await run(client, rows=["a"], request_id="new")
        assert await run(client, rows=["a"], request_id="new") == new
        async with Client(str(http.base_url)) as stranger:
            places = [await locate_node_job(stranger, id) for id in (old, guess, new)]
            assert places == [None, None, JobPlace()]
            with pytest.raises(Invalid, match="unauthorized"):
                await list_node_jobs(stranger)


async def test_the_first_job_outlasts_the_usual_deadline_and_warns(tmp_path, monkeypatch):
    async with calling(tmp_path) as (client, _):
        monkeypatch.setattr(dispatch, "MESSAGE_S_MAX", 0)
        job = await read_node_job(client, await run(client, rows=["a"]))
        assert "not secret" in job.notes[0]
        for id, fault in (("", "is empty"), ("ID", "has 2 characters"), ("x" * 64, "has other")):
            with pytest.raises(
                Invalid, match=f"id must have 64 hexadecimal digits, but it {fault}"
            ):
                await client.request("job.results", JobTicket, id=id)


def test_the_time_left_follows_the_pace_of_this_run(monkeypatch):
    monkeypatch.setattr(phases, "time", SimpleNamespace(monotonic=iter(range(0, 99, 10)).__next__))
    phase, shown = phases.JobPhase(), []
    for told in (("reading", 0.5), ("reading", 0.625), ("writing", 0.75)):
        phase.tell(*told)
        shown.append(phase.show(JobProgress(0, 0)))
    assert [(own.percent, own.left_s) for own in shown] == [(50, None), (62, 30), (75, None)]
