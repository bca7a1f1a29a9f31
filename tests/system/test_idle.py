"""How long unused things stay."""

import time
from threading import Semaphore

import pytest

from p2p_aios.system.idle import (
    IDLE_S,
    IDLE_S_MAX,
    IDLE_VARIABLE,
    IdleTimer,
    cache_while_used,
    idle_s,
)


@pytest.mark.parametrize(
    ("given", "seconds"),
    [("", IDLE_S), (" 20 ", 20), ("9" * 12, IDLE_S_MAX), ("0", IDLE_S), ("5m", IDLE_S)],
)
def test_a_wrong_setting_is_named_and_stops_nothing(given, seconds, monkeypatch, caplog):
    monkeypatch.setenv(IDLE_VARIABLE, given)
    assert idle_s() == seconds
    assert (IDLE_VARIABLE in caplog.text) == (given in ("0", "5m"))


def test_the_timer_releases_after_each_idle_time(monkeypatch):
    monkeypatch.setenv(IDLE_VARIABLE, "1")
    released = Semaphore(0)
    timer = IdleTimer(released.release)
    for _ in range(2):
        used_s = time.monotonic()
        timer.note_use()
        assert released.acquire(timeout=60)
        assert time.monotonic() >= used_s + 1


def test_a_cache_keeps_its_model_until_it_is_idle(monkeypatch):
    monkeypatch.setenv(IDLE_VARIABLE, "1")
    dropped = Semaphore(0)

    @cache_while_used(1)
    class Model:
        def __init__(self, name):
            self.name = name

        def __del__(self):
            dropped.release()

    used_s = time.monotonic()
    assert Model("a").name == "a"
    assert dropped.acquire(timeout=60)
    assert time.monotonic() >= used_s + 1
    monkeypatch.delenv(IDLE_VARIABLE)
    assert Model("a") is Model("a")
