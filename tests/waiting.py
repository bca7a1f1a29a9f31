"""Waits of Trio tests that do not depend on the speed of the machine."""

import signal

import httpx
import pytest
import trio
import trio.testing

CLEAN_UP_S_MAX = 60


async def wait_until_idle():
    """A task that waits for a thread counts as blocked, however much it has still to do."""
    await trio.testing.wait_all_tasks_blocked()
    while trio.testing.active_thread_count():
        await trio.testing.wait_all_threads_completed()
        await trio.testing.wait_all_tasks_blocked()


async def wait_for_rpc(url):
    """The port of a node is open while its RPC process still starts, and a client gives up soon."""
    async with httpx.AsyncClient(timeout=None, trust_env=False) as http:
        await http.head(url)


@pytest.hookimpl(wrapper=True, optionalhook=True)
def pytest_timeout_set_timer():
    """Raised in the middle of Trio's loop, a timeout would leave the test's children running, and
    fail all later Trio tests of the process. Raised in a callback, it cancels every task."""
    is_set = yield
    fail = signal.getsignal(signal.SIGALRM)

    def fail_in_order(*arguments):
        if not trio.lowlevel.in_trio_run():
            return fail(*arguments)
        signal.signal(signal.SIGALRM, fail)
        signal.setitimer(signal.ITIMER_REAL, CLEAN_UP_S_MAX)
        return trio.lowlevel.current_trio_token().run_sync_soon(fail, *arguments)

    if callable(fail):
        signal.signal(signal.SIGALRM, fail_in_order)
    return is_set
