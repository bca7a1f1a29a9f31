"""A testnet that starts outlasts the warm-up of its workers, and no other delay."""

from types import SimpleNamespace

import pytest
import trio

from p2p_aios.errors import Unavailable
from testnet.ensemble import control
from testnet.ensemble.service import ServicePhase
from testnet.ensemble.state import WARM_UP_OF, ServiceState
from testnet.health.screen import describe
from testnet.health.status import others_table, survey_of

WAITING = (f"{WARM_UP_OF}worker-0", f"{WARM_UP_OF}worker-1", "worker-2")


def test_the_start_says_that_it_waits_for_the_compiler():
    assert describe(SimpleNamespace(ready=False, waiting_for=WAITING)) == (
        "starting; waiting for worker-2, the warm-up of worker-0, worker-1 "
        "(the first start compiles kernels, which takes minutes)"
    )


async def test_a_worker_that_takes_no_jobs_yet_is_not_shown_as_running():
    services = [ServiceState(f"worker-{n}", ServicePhase.RUNNING, None, 0, None) for n in range(4)]
    state = SimpleNamespace(ready=False, waiting_for=WAITING, services=services)
    overview = await survey_of(SimpleNamespace(nodes=()), state, {})
    shown = [str(cell) for cell in others_table(overview.standings).columns[1].cells]
    assert shown == ["warming up", "warming up", "starting", "running"]


async def test_the_time_limit_begins_anew_after_the_warm_up(monkeypatch, autojump_clock):
    supervisor = SimpleNamespace(pid=1, poll=lambda: None)

    def read_state(_):
        name = f"{WARM_UP_OF}worker-0" if trio.current_time() < 50 else "worker-0"
        return SimpleNamespace(supervisor=supervisor, ready=False, waiting_for=(name,))

    monkeypatch.setattr(control, "read_state", read_state)
    with pytest.raises(Unavailable, match="still waiting for worker-0"):
        await control.wait_ready(None, supervisor, limit_s=10)
    assert round(autojump_clock.current_time()) == 60
