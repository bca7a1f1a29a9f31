"""A slow thread fails no test, and a test that hangs fails no other."""

import subprocess
import sys
import time
from pathlib import Path

import pytest
import trio

from tests.waiting import wait_until_idle

HANGING = """
import signal, trio
closed = []

async def test_hangs():
    try:
        signal.setitimer(signal.ITIMER_REAL, 0.1)
        await trio.sleep_forever()
    finally:
        closed.append(True)

async def test_next():
    assert closed
"""


async def test_a_task_is_not_idle_between_its_threads(nursery):
    done = []

    async def work():
        for step in range(3):
            await trio.to_thread.run_sync(time.sleep, 0.02)
            done.append(step)

    nursery.start_soon(work)
    await wait_until_idle()
    assert done == [0, 1, 2]


@pytest.mark.slow
def test_a_timeout_cleans_up_and_spares_the_next_test(tmp_path):
    (tmp_path / "test_hanging.py").write_text(HANGING)
    (tmp_path / "pytest.ini").write_text("[pytest]\ntrio_mode = true\ntimeout = 300\n")
    line = [sys.executable, "-m", "pytest", "-p", "tests.waiting", str(tmp_path)]
    told = subprocess.run(line, cwd=Path(__file__).parents[1], capture_output=True, text=True)
    assert "1 failed, 1 passed" in told.stdout
    assert "from pytest-timeout" in told.stdout
