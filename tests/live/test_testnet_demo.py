"""`aios testnet demo`, as a program that another program runs."""

import json
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import httpx
import pytest

from testnet.ensemble.processes import find_processes
from testnet.folder.layout import layout_at, read_plan

pytestmark = [pytest.mark.slow, pytest.mark.large]

AIOS = (sys.executable, "-m", "p2p_aios.cli.main")
PROMISED = {
    "blocks", "block_interval_p50_ms", "finality_p50_ms", "finality_p99_ms", "rounds",
    "round_p50_ms", "accuracy", "central_accuracy", "verified", "supply_ok", "setup_s", "total_s",
}  # fmt: skip


def test_the_demo_trains_and_checks_and_leaves_nothing(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.delenv("AIOS_WARM_UP")
    root = tmp_path / "net"
    command = [*AIOS, "testnet", "demo", "--rounds", "4", "--dir", str(root), "--json"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=500)
    assert done.returncode == 0, done.stderr + done.stdout
    figures = json.loads(done.stdout.splitlines()[-1])
    assert figures.keys() >= PROMISED
    assert figures["verified"]
    assert figures["supply_ok"]
    assert figures["chains_equal"]
    assert figures["rounds"] == 4
    assert figures["blocks"] > 8
    assert figures["transfers"] > 50
    assert figures["accuracy"] > 0.85
    assert figures["central_accuracy"] > 0.9
    *honest, hostile = figures["rewards_aios"].values()
    assert min(honest) > hostile >= 0
    assert figures["honest_paid"] > 0.8
    assert figures["hostile_income"] < 0.05
    assert "round 3 (4 of 4 done)" in done.stderr
    assert "warm-up" not in done.stderr
    assert "on all 900 test rows; each round above used only 225" in done.stderr
    assert find_processes(read_plan(layout_at(root)).id) == ()


def test_two_hostile_of_ten_do_no_harm_in_a_demo_that_opens_its_page(tmp_path: Path) -> None:
    """They earn nothing either. `--open` keeps the network."""
    root, opened = tmp_path / "net", tmp_path / "opened"
    size = ["--nodes", "1", "--workers", "10", "--hostile", "2"]
    command = [*AIOS, "testnet", "demo", *size, "--dir", str(root), "--open", "--json"]
    variables = os.environ | {"BROWSER": f"sh -c 'echo $0 > {opened}' %s"}
    try:
        done = subprocess.run(command, env=variables, capture_output=True, text=True, timeout=500)
        assert done.returncode == 0, done.stderr + done.stdout
        page = opened.read_text().strip()
        assert page == f"{read_plan(layout_at(root)).nodes[0].url}/"
        assert "AIOS" in httpx.get(page, trust_env=False).text
    finally:
        subprocess.run([*AIOS, "testnet", "down", "--dir", str(root)], timeout=90, check=True)
    assert find_processes(read_plan(layout_at(root)).id) == ()
    figures = json.loads(done.stdout.splitlines()[-1])
    assert (figures["rounds"], figures["rounds_voided"]) == (6, 0)
    assert figures["accuracy"] > figures["honest_accuracy"] - 0.02
    assert figures["honest_paid"] > 0.8
    assert figures["hostile_income"] < 0.05


def test_a_model_is_followed_back_to_a_database_although_a_node_died(tmp_path: Path) -> None:
    root = tmp_path / "net"
    command = [*AIOS, "testnet", "demo", "--data", "--rounds", "3", "--dir", str(root), "--json"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=500)
    assert done.returncode == 0, done.stderr + done.stdout
    figures = json.loads(done.stdout.splitlines()[-1])
    assert figures["verified"]
    assert figures["problems"] == []
    assert (figures["rows"], figures["rounds"], figures["killed"]) == (897, 3, "node-0")
    assert figures["accuracy"] > 0.8
    assert all(f"dataset digits-{part}" in done.stderr for part in (1, 2, 3))
    assert find_processes(read_plan(layout_at(root)).id) == ()


def test_the_dao_refuses_one_model_and_promotes_and_rolls_back_another(
    tmp_path: Path, shared: Path
) -> None:
    root, census = tmp_path / "net", ["--census", str(shared / "data" / "adult")]
    command = [*AIOS, "testnet", "demo", "--govern", *census, "--rounds", "2", "--dir", str(root)]
    done = subprocess.run([*command, "--json"], capture_output=True, text=True, timeout=500)
    assert done.returncode == 0, done.stderr + done.stdout
    figures = json.loads(done.stdout.splitlines()[-1])
    assert (figures["refusal"], figures["promoted"]) == ("gate_refused", [None, 2, None])
    assert figures["parity_difference"]["fair"] < figures["parity_difference"]["plain"] / 2
    assert figures["accuracy"]["fair"] > 0.8
    assert find_processes(read_plan(layout_at(root)).id) == ()


def test_the_whole_whitepaper_leads_from_tables_to_a_verified_answer(tmp_path: Path) -> None:
    root = tmp_path / "net"
    command = [*AIOS, "testnet", "demo", "--full", "--dir", str(root), "--json"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=500)
    assert done.returncode == 0, done.stderr + done.stdout
    figures = json.loads(done.stdout.splitlines()[-1])
    assert (figures["verified"], figures["problems"]) == (True, [])
    assert (figures["rows"], figures["rounds"], figures["promoted"]) == (12_800, 2, 1)
    assert figures["accuracy"] > 0.8
    assert figures["parity_difference"] < 0.1
    *honest, hostile, owner = figures["pash"].values()
    assert min(*honest, owner) > hostile
    receipt = figures["receipt"]
    assert (receipt["claim"]["agent"], receipt["output"]["decision"]) == (1, ">50K")
    assert all(f"dataset census-{part}" in done.stderr for part in (1, 2, 3, 4))
    assert find_processes(read_plan(layout_at(root)).id) == ()


def test_an_interrupted_demo_leaves_nothing(tmp_path: Path) -> None:
    root = tmp_path / "net"
    command = [*AIOS, "testnet", "demo", "--dir", str(root)]
    demo = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    layout = layout_at(root)
    until = time.monotonic() + 90
    while not (layout.plan_file.exists() and len(find_processes(read_plan(layout).id)) >= 8):
        assert time.monotonic() < until
        assert demo.poll() is None
        time.sleep(0.2)
    os.kill(demo.pid, signal.SIGINT)
    assert demo.wait(90) == 130
    assert find_processes(read_plan(layout).id) == ()
