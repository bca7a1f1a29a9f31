"""Long work writes few lines into a log, with the time left, and is never silent for long."""

import threading
from types import SimpleNamespace

from p2p_aios.cli.shell import progress
from p2p_aios.cli.testnet import commands
from p2p_aios.system.phases import PhaseProgress
from testnet.folder.layout import layout_at


def test_the_time_left_follows_from_this_run_and_from_a_known_wait():
    now_s = 0
    phases = PhaseProgress("opening", lambda: now_s)
    now_s = 5
    assert phases.describe() == "opening: 5 s so far"
    phases.show("reading", 0.5)
    now_s = 25
    phases.show("reading", 0.75)
    assert phases.describe() == "reading: 75 %, about 20 s left"
    phases.show("reading", 0.75, "3 of 4 rows", least_s=620)
    assert phases.describe() == "reading: 3 of 4 rows, about 10 minutes left"


def test_lines_become_rarer_down_to_one_a_minute(capsys):
    now_s, told = 0, []
    phases = PhaseProgress("reading", lambda: now_s)
    for now_s in range(220):
        phases.show("reading" if now_s < 200 else "writing", 0)
        phases.log()
        told += [now_s] if capsys.readouterr().err else []
    assert told == [10, 30, 70, 130, 190, 210]


def test_work_that_reports_nothing_gets_lines_too(monkeypatch):
    said = threading.Event()
    monkeypatch.setattr("p2p_aios.system.phases.LINE_S", 0)
    monkeypatch.setattr(progress, "current", lambda: SimpleNamespace(is_json=True))
    monkeypatch.setattr("p2p_aios.system.phases.say", lambda _, is_aside: is_aside and said.set())
    with progress.open_phases("waiting"):
        assert said.wait(60)


def test_a_slow_start_of_a_testnet_is_not_silent_in_a_log(monkeypatch, tmp_path):
    def start_slowly(_, tell):
        tell("waiting for the warm-up")
        assert said.wait(60)

    said = threading.Event()
    monkeypatch.setattr("p2p_aios.system.phases.LINE_S", 0)
    monkeypatch.setattr(
        "p2p_aios.system.phases.say", lambda line, **_: "warm-up" in line and said.set()
    )
    monkeypatch.setattr("testnet.starting.start_detached", start_slowly)
    monkeypatch.setattr(commands, "status", lambda _: None)
    for module in (progress, commands):
        monkeypatch.setattr(module, "current", lambda: SimpleNamespace(is_json=True))
    commands._start(layout_at(tmp_path), is_detached=True)
