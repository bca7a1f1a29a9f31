"""The attack bench: what it counts, and that its attackers keep to this machine and their time."""

import re
import socket
import subprocess

import pytest
from rich.console import Console

from p2p_aios.errors import Invalid
from p2p_aios.system.children import child_environment, python_command
from testnet.lab.bench.network import hostile
from testnet.lab.bench.network.attacker import FIRST_HOST
from testnet.lab.bench.network.attacks import ATTACKS
from testnet.lab.bench.network.hostile import Observation
from testnet.lab.bench.tables import attack_line, attacks_table


def test_blocks_that_stopped_and_answers_that_never_came_count_as_waiting() -> None:
    seen = Observation(100.0, [101.0, 101.5, 102.0], [5.0, 6.0], 1, asked_s=104.0)
    figures = seen.figures(110.0)
    assert figures["blocks_per_s"] == pytest.approx(0.3)
    assert figures["interval_p50_ms"] == pytest.approx(500)
    assert figures["interval_p99_ms"] == pytest.approx(8000)
    assert figures["call_p99_ms"] == pytest.approx(6000)
    assert figures["calls_failed"] == 1
    assert Observation(0.0).figures(7.0)["interval_p99_ms"] == pytest.approx(7000)


def test_an_attack_that_there_is_not_is_refused_before_anything_starts() -> None:
    with pytest.raises(Invalid, match="pongs") as caught:
        hostile.measure(attack=("pongs", "pong"))
    assert caught.value.code == "unknown_attack"


def test_the_table_has_a_row_for_each_attack_and_its_clients(
    capsys: pytest.CaptureFixture[str],
) -> None:
    known = {"blocks_per_s": 2.0, "added_ms": 34.0, "call_p50_ms": 9.5}
    assert attack_line("pongs", 64, known) == (
        "pongs by 64: 2.0 blocks/s, +34.0 ms; a call waits 9.5 ms"
    )
    figures = {"rest_0_call_p50_ms": 1.5, "slow-reader_64_call_p50_ms": 2.5}
    Console(width=80).print(attacks_table(figures))
    rows = [re.findall(r"[\w.-]+", line) for line in capsys.readouterr().out.splitlines()]
    assert ["rest", "0", "1.50"] in rows
    assert ["slow-reader", "64", "2.50"] in rows


def test_an_attacker_comes_from_an_address_of_its_own_and_ends_by_itself() -> None:
    with socket.create_server(("127.0.0.1", 0)) as victim:
        victim.settimeout(60)
        port = victim.getsockname()[1]
        command = python_command("testnet.lab.bench.network.attacker", "nowhere", port, 1, 3)
        attacker = subprocess.Popen(command, env=child_environment())
        connection, (host, _) = victim.accept()
        with connection:
            assert host == f"127.0.0.{FIRST_HOST}"
            assert connection.recv(5) == ATTACKS["nowhere"].flood[:5]
        assert attacker.wait(60) == 0
