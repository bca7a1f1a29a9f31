"""A parser that a stranger has taken over gets nothing, and stops nobody."""

import json
import os
import resource
import socket
import sys
from pathlib import Path
from typing import Any

import pytest

from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.system.sandbox import callfilter, inside, outside
from p2p_aios.system.sandbox.callfilter import filter_calls, is_available
from p2p_aios.system.sandbox.inside import ProcessLimits, limit_process
from p2p_aios.system.sandbox.outside import SendPiece, ask_sandboxed
from tests.sources import ROOT

REFUSED = "PermissionError"


async def attack(attacks: dict[str, Any]) -> Any:
    """Only who calculates meets the limit of processor time. On a virtual machine, the first use of
    the captive's memory alone can take a second of it."""
    processor_s = 1 if "calculate" in attacks else 300

    async def feed(send: SendPiece) -> None:
        await send(json.dumps(attacks).encode())

    return await ask_sandboxed("tests.system.captive", processor_s, feed=feed)


@pytest.fixture(autouse=True)
def _environment(monkeypatch: pytest.MonkeyPatch) -> None:
    """The captive is found, and there is something to steal."""
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    monkeypatch.setenv("DATABASE_PASSWORD", "secret")


async def test_it_gets_nothing(tmp_path: Path) -> None:
    key = tmp_path / "validator.pem"
    key.write_text("key")
    with socket.create_server(("127.0.0.1", 0)) as server, key.open("rb") as left_open:
        os.set_inheritable(left_open.fileno(), True)
        attempts = {
            "read_file": str(key),
            "write_file": str(tmp_path / "new"),
            "connect": server.getsockname()[1],
            "fork": None,
            "run_program": sys.executable,
            "end_process": os.getpid(),
        }
        others = ("start_threads", "fill_memory", "call_all", "use_open_files", "tell_environment")
        found = await attack(attempts | dict.fromkeys(others))
    assert {name: found.pop(name) for name in attempts} == dict.fromkeys(attempts, REFUSED)
    assert found.pop("start_threads") == "RuntimeError"
    assert found.pop("fill_memory") == "MemoryError"
    assert found.pop("call_all") == found.pop("use_open_files") == []
    assert not {"HOME", "DATABASE_PASSWORD"} & found["tell_environment"].keys()
    assert [*tmp_path.iterdir()] == [key]


@pytest.mark.parametrize(
    ("name", "told"),
    [
        ("calculate", "too much memory or time"),
        ("crash", "it crashed"),
        ("flood", "its answer is too long"),
        ("stand_still", "no answer in time"),
    ],
)
async def test_it_stops_nobody(monkeypatch: pytest.MonkeyPatch, name: str, told: str) -> None:
    if name == "stand_still":
        monkeypatch.setattr(outside, "STEP_S_MAX", 0.5)
    with pytest.raises(Unavailable, match=f"sandbox_ended: .*{told}"):
        await attack({name: None})


@pytest.mark.parametrize(
    "answer",
    [
        b"",
        b"\xff",
        b"[" * 100_000,
        b'{"refusal": ["shutdown", "a", "b"]}',
        b'{"refusal": ["invalid", "../a", "b"]}',
        b'{"refusal": ["invalid", "a"]}',
    ],
)
def test_a_false_answer_is_an_error_like_others(answer: bytes) -> None:
    with pytest.raises(Unavailable, match="sandbox_ended"):
        outside.read_answer(answer)


def test_a_refusal_cannot_write_lines_into_the_log() -> None:
    told = {"refusal": ["invalid", "data_malformed", "b\n\x1b[2J" + "c" * 10_000]}
    with pytest.raises(Invalid) as refused:
        outside.read_answer(json.dumps(told).encode())
    assert refused.value.message.isprintable()
    assert len(refused.value.message) < 2000


def test_stricter_limits_of_the_user_stay(monkeypatch: pytest.MonkeyPatch) -> None:
    known = {resource.RLIMIT_AS: 1000, resource.RLIMIT_CPU: resource.RLIM_INFINITY}
    found: dict[int, int] = {}
    monkeypatch.setattr(inside.os, "nice", lambda _: 19)
    monkeypatch.setattr(inside, "FIRST_TO_END", "wrong")  # this process stays as it is
    monkeypatch.setattr(resource, "getrlimit", lambda kind: (0, known.get(kind, 1 << 40)))
    monkeypatch.setattr(resource, "setrlimit", lambda kind, both: found.update({kind: both[1]}))
    limit_process(ProcessLimits(memory_bytes=2000, processor_s=3))
    assert (found[resource.RLIMIT_AS], found[resource.RLIMIT_CPU]) == (1000, 3)


def test_without_a_filter_nothing_is_parsed(monkeypatch: pytest.MonkeyPatch) -> None:
    assert is_available()
    monkeypatch.setattr(callfilter, "_MACHINES", {})
    assert not is_available()
    with pytest.raises(Unavailable, match="sandbox_missing"):
        filter_calls()
