"""Parts of batches that last until a test lets them go, because their actors are stopped."""

import os
import signal
import time
from contextlib import contextmanager, suppress
from dataclasses import replace

from compute.contributor.batches.activity import read_activity

WAIT_S = 240


@contextmanager
def frozen(pids):
    """As after a power cut, their connections stay open and silent."""

    def send(number):
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(pid, number)

    send(signal.SIGSTOP)
    try:
        yield
    finally:
        send(signal.SIGCONT)


def until(holds):
    deadline_s = time.monotonic() + WAIT_S
    while not (held := holds()):
        assert time.monotonic() < deadline_s
        time.sleep(0.02)
    return held


def of_batch(part, number):
    return replace(part, batch=bytes([number]) * 32)


def check_overtaking(pool, folder, actors, part, inputs, output):
    """While a part holds all these actors, one of another batch is answered."""
    with frozen(actors):
        slow = pool.begin("answer", part, inputs)
        until(lambda: read_activity(folder).part)
        assert pool.begin("answer", of_batch(part, 1), inputs).result(WAIT_S) == output
        assert not slow.done()
    assert slow.result(WAIT_S) == output
