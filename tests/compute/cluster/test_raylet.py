"""A `ray start` that never comes up: its own words are told, and an end is made of it."""

import logging
import os
import platform
import signal
import socket
from collections.abc import Callable
from importlib import metadata
from pathlib import Path

import pytest
import trio
from trio.testing import MockClock

from compute.cluster import raylet
from compute.cluster.environment import parse_host_port
from compute.cluster.raylet import STARTS_MAX, Raylet, RayletConfig, supervise_raylet
from compute.cluster.raylog import find_cause, find_mismatch, last_words
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.system.process import ending_signals


class EnoughError(Exception):
    """Ends a supervision that would go on."""


class Failing(Raylet):
    """Ends as soon as it is looked at, with a complaint in its log."""

    starts, starts_max = 0, 10 * STARTS_MAX

    def start(self) -> None:
        self.starts += 1
        if self.starts > self.starts_max:
            raise EnoughError
        with self._config.log_file.open("a") as log:
            log.write(f"\x1b[31mno memory for the object store {self.starts}\x1b[0m\n--------\n\n")

    def exit_code(self) -> int | None:
        return 1

    def stop(self) -> None:
        """Nothing to end."""


@pytest.fixture
def failing(tmp_path: Path) -> Failing:
    config = RayletConfig(tmp_path, "127.0.0.9", tmp_path / "token", tmp_path / "ray.log")
    return Failing(config, [], "raylet")


async def never() -> None:
    await trio.sleep_forever()


async def at_once() -> None:
    await trio.lowlevel.checkpoint()


async def test_what_never_comes_up_is_given_up(
    failing: Failing,
    tmp_path: Path,
    caplog: pytest.LogCaptureFixture,
    autojump_clock: MockClock,
) -> None:
    assert autojump_clock.autojump_threshold == 0
    with caplog.at_level(logging.WARNING), pytest.raises(Unavailable) as caught:
        await supervise_raylet(failing, at_once, never)
    assert (caught.value.code, failing.starts) == ("ray_failed", STARTS_MAX)
    assert str(tmp_path / "ray.log") in caught.value.message
    assert caught.value.message.endswith(f"no memory for the object store {STARTS_MAX}")
    assert "no memory for the object store 1" in caplog.text


async def test_what_was_up_once_is_started_for_ever(
    failing: Failing, autojump_clock: MockClock
) -> None:
    assert autojump_clock.autojump_threshold == 0
    failing.starts_max = 3 * STARTS_MAX
    with pytest.raises(EnoughError):
        await supervise_raylet(failing, at_once, at_once)


def words_of_ray(ray_version: str, python: str) -> str:
    """What Ray itself says of a cluster with these versions. Empty if it accepts them."""
    from ray._private.utils import check_version_info

    try:
        check_version_info({"ray_version": ray_version, "python_version": python}, "node 127.0.0.9")
    except RuntimeError as error:
        return str(error)
    return ""


async def test_only_other_minor_versions_are_refused_and_both_are_named(
    failing: Failing, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "environ", raylet.raylet_environment(failing._config))
    ours, python = metadata.version("ray"), platform.python_version()
    assert words_of_ray(ours, python.rpartition(".")[0] + ".99") == ""
    assert "has Ray 2.1.0 on" in find_mismatch(words_of_ray("2.1.0", python)).message
    (tmp_path / "ray.log").write_text(f"RuntimeError: {words_of_ray(ours, '3.8.1')}\n")
    with pytest.raises(Invalid, match="ray_version_differs") as caught:
        await supervise_raylet(failing, at_once, never)
    assert failing.starts == 1
    assert f"Python 3.8.1, but this machine has Ray {ours} on Python {python};" in str(caught.value)


def test_the_last_words_are_of_this_start(tmp_path: Path) -> None:
    log = tmp_path / "ray.log"
    log.write_text("old complaint\n")
    since = log.stat().st_size
    assert last_words(log, since) == "nothing"
    with log.open("a") as file:
        file.write("one\ntwo\n\n====\nthree\nfour\n")
    assert last_words(log, since) == "two / three / four"
    assert "there is no" in last_words(tmp_path / "none", 0)


@pytest.mark.parametrize("address", ["[::1]:26380", "::1:26380"])
def test_a_cluster_has_no_ipv6_address(address: str) -> None:
    with pytest.raises(Invalid, match="IPv6"):
        parse_host_port(address)


@pytest.mark.parametrize("is_ignored", [True, False])
async def test_the_end_of_the_terminal_ends_it_in_order(is_ignored: bool) -> None:
    """But for a program under `nohup`."""
    before = signal.signal(signal.SIGHUP, signal.SIG_IGN if is_ignored else signal.SIG_DFL)
    try:
        assert (signal.SIGHUP in ending_signals()) is not is_ignored
        if not is_ignored:
            await raylet.run_until_signalled(hang_up(trio.sleep_forever))
    finally:
        signal.signal(signal.SIGHUP, before)


def hang_up(then: Callable[[], object]) -> Callable[[], object]:
    async def work() -> None:
        await trio.sleep(0.01)  # until the signal is listened for
        signal.raise_signal(signal.SIGHUP)
        await then()  # type: ignore[misc]

    return work


@pytest.mark.parametrize(
    ("words", "cause"),
    [
        ("has mistakenly been marked as dead by the", "cannot reach this machine at 127.0.0.9"),
        ("GCS returned an authentication error", "has stopped"),
        ("one Ray agent failed", "an agent of Ray has failed"),
        ("", "Ray's raylet on this machine was killed"),
    ],
)
def test_the_end_of_a_raylet_is_told_by_its_cause(tmp_path: Path, words: str, cause: str) -> None:
    program = metadata.distribution("ray").locate_file("ray/core/src/ray/raylet/raylet")
    assert words.encode() in program.read_bytes()
    (tmp_path / "raylet.out").write_text(words)
    with socket.create_server(("127.0.0.1", 0)) as head:
        address = f"127.0.0.1:{head.getsockname()[1]}"
        assert cause in find_cause(tmp_path, "raylet has ended\n", address, "127.0.0.9")
        (tmp_path / "raylet.out").write_text("Failed to connect to GCS, in an earlier start")
        os.utime(tmp_path / "raylet.out", (0, 0))
        (tmp_path / "raylet.1.out").write_text(words)
        assert cause in find_cause(tmp_path, "raylet has ended\n", address, "127.0.0.9")
