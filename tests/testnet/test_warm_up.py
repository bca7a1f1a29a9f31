"""A testnet that starts outlasts the warm-up of its workers, and no other delay."""

from types import SimpleNamespace

import pytest
import trio

from p2p_aios.errors import Unavailable
from testnet.ensemble import control
from testnet.ensemble.state import WARM_UP_OF


async def test_the_time_limit_begins_anew_after_the_warm_up(monkeypatch, autojump_clock):
    supervisor = SimpleNamespace(pid=1, poll=lambda: None)

    def read_state(_):
        name = f"{WARM_UP_OF}worker-0" if trio.current_time() < 50 else "worker-0"
        return SimpleNamespace(supervisor=supervisor, ready=False, waiting_for=(name,))

    monkeypatch.setattr(control, "read_state", read_state)
    with pytest.raises(Unavailable, match="still waiting for worker-0"):
        await control.wait_ready(None, supervisor, limit_s=10)
    assert round(autojump_clock.current_time()) == 60
