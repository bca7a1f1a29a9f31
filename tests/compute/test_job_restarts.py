"""Only a job whose own reading ends the job service again and again fails for that."""

import shutil
from contextlib import asynccontextmanager

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from compute.service.book import BookedJob, JobBook
from compute.service.desk import JobDesk
from compute.service.models import ServedModels
from compute.service.readings import CRASHES_MAX, JobReadings
from p2p_aios.node.serving.job_child import note_clean_stop
from p2p_aios.types.node_jobs import INPUT, JOBS_LOCK, JOBS_STOPPED, NodeJobState, NodeJobTask
from p2p_aios.types.pretrained import NONE_ALLOWED

FATAL, SOUND = b"f" * 32, b"s" * 32


@pytest.fixture
def life(tmp_path, monkeypatch):
    """Runs a service whose readings never end. The next one finds what was on disk meanwhile."""
    monkeypatch.setattr(ServedModels, "open", lambda *_: trio.sleep_forever())
    books = [JobBook(tmp_path, 1, ())]
    for id in (FATAL, SOUND):
        books[0].add(BookedJob(id, id, NodeJobTask.EMBED, "encoder", ""))
        books[0].folder(id).mkdir()
        (books[0].folder(id) / INPUT).touch()

    @asynccontextmanager
    async def live():
        book = books[-1]
        async with trio.open_nursery() as nursery:
            JobDesk(None, None, book, None, NONE_ALLOWED, nursery)
            await wait_all_tasks_blocked()
            yield book
            books.append(JobBook(shutil.copytree(book.root, book.root / "next"), 1, ()))
            nursery.cancel_scope.cancel()

    yield live
    for book in books:
        book.database.close()


def stop(root):
    with trio.CancelScope() as scope:
        scope.cancel()
        note_clean_stop(root)


async def test_clean_stops_never_add_up(life):
    for _ in range(2 * CRASHES_MAX):
        async with life() as book:
            jobs = {(job.state, job.readings) for job in map(book.get, (FATAL, SOUND))}
            assert jobs == {(NodeJobState.PREPARING, 1)}
            stop(book.root)


async def test_a_stop_after_a_crash_does_not_hide_it(tmp_path):
    (tmp_path / JOBS_LOCK).touch()
    stop(tmp_path)
    assert not (tmp_path / JOBS_STOPPED).exists()


async def test_after_a_crash_each_further_one_counts_for_one_job(life):
    for crashes in range(2 * CRASHES_MAX - 1):
        async with life() as book:
            assert book.get(FATAL).readings + book.get(SOUND).readings == 2 + crashes
            note_clean_stop(book.root)  # Nobody has asked for this end.
    async with life() as book:
        job = book.get(FATAL)
        assert (job.state, job.error.code, job.cost) == (NodeJobState.FAILED, "job_crashed", 0)


async def test_a_suspect_is_read_alone_and_cleared_if_the_service_survives(tmp_path):
    async def read():
        async with readings.counted(SOUND):
            await finished.wait()

    book, finished = JobBook(tmp_path, 1, ()), trio.Event()
    book.add(BookedJob(SOUND, SOUND, NodeJobTask.EMBED, "encoder", "", readings=1))
    readings = JobReadings(book)
    async with trio.open_nursery() as nursery:
        async with readings.shared():
            nursery.start_soon(read)
            await wait_all_tasks_blocked()
            assert book.get(SOUND).readings == 1
        await wait_all_tasks_blocked()
        assert book.get(SOUND).readings == 2
        finished.set()
        async with readings.shared():
            assert book.get(SOUND).readings == 0
    book.database.close()
