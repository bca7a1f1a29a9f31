"""The job service runs only while somebody needs it."""

import logging

import psutil
import trio

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.keystore import save_keystore
from p2p_aios.node.serving.job_child import PROGRAM, JobChild
from p2p_aios.system.idle import IDLE_VARIABLE
from p2p_aios.types.node_jobs import ENDED, JobSettings, ListNodeJobs, NodeJobs
from p2p_aios.types.pretrained import NONE_ALLOWED


def services():
    return {child.pid for child in psutil.Process().children() if runs_service(child)}


def runs_service(child):
    try:
        return PROGRAM in child.cmdline()
    except psutil.NoSuchProcess:
        return False


async def test_it_ends_when_idle_stays_for_an_unfinished_job_and_comes_back(
    tmp_path, monkeypatch, caplog
):
    monkeypatch.setenv(IDLE_VARIABLE, "1")
    key, folder = tmp_path / "key.pem", tmp_path / "jobs"
    save_keystore(key, KeyPair.from_secret(b"k" * 32), None)
    child = JobChild(
        JobSettings(str(folder), str(key), None, 1, NONE_ALLOWED, "http://127.0.0.1:9", "token")
    )
    with trio.fail_after(300):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(child.run)
            assert isinstance(await child.ask(ListNodeJobs()), NodeJobs)
            (unfinished := folder / ("ab" * 32)).mkdir()
            first = services()
            await trio.sleep(2)
            assert services() == first != set()
            (unfinished / ENDED).touch()
            while services():
                await trio.sleep(0.1)
            assert isinstance(await child.ask(ListNodeJobs()), NodeJobs)
            nursery.cancel_scope.cancel()
    assert not [record for record in caplog.records if record.levelno >= logging.WARNING]
