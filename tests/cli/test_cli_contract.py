"""Contracts at the command line, on a chain in one process."""

import json
import os
import re
import shlex
from pathlib import Path

import pytest

from compute.planning.tasktext import example_task
from p2p_aios.crypto.keys import format_address
from p2p_aios.vm.binary import with_only_custom
from testnet.lab.bench.ledger.worst_contracts import module
from tests.ledger.contracts.deploying import READ_INPUT, host
from tests.live.test_gateway_ray import BASE, SHARD
from tests.rpc.world import BOB

COMPILER = os.environ.get("AIOS_ASSEMBLYSCRIPT")
ECHO = module(host("output", 0, host("input", 0, 4096)))
TYPES = "a: bool, b: i64, c: amount, d: millionths, e: address[], f: text, g: bytes"


@pytest.fixture
def aios(run, node, keys, tmp_path, monkeypatch):
    assert node
    assert keys
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("AIOS_KEY", "alice")

    def aios(line, status=0):
        ran = run(*shlex.split(line))
        assert ran.code == status, ran.out + ran.err
        return ran

    return aios


def deploy(aios, wasm, abi=None):
    Path("it.wasm").write_bytes(
        wasm if abi is None else with_only_custom(wasm, "aios.abi", abi.encode())
    )
    return aios("contract deploy it.wasm --json").json["number"]


def test_a_failure_costs_nothing_unless_it_is_forced(aios):
    aios("contract new coin")
    aios("contract deploy coin 1_000")
    account = aios("account show alice --json").json
    quoted = aios("contract call 1 transfer bob 10 --dry-run --json").json
    assert quoted["events"][0]["values"]["count"] == "10"
    refused = aios("contract call 1 transfer bob 1001 --json", 1).json["error"]
    assert (refused["code"], refused["failure"]["message"]) == (
        "contract_refused",
        "not enough tokens",
    )
    assert aios("account show alice --json").json["balance"] == account["balance"]
    sent = aios("contract call 1 transfer bob 10 --json").json
    assert int(sent["fee"]) == pytest.approx(int(quoted["fee"]), rel=0.001)
    assert "only its fee was taken" in aios("contract call 1 transfer bob 10 --gas 9", 1).err
    assert aios("contract view 1 balance_of bob").out == "10\n"
    assert aios(f"contract view 1 balance_of bob --height {sent['height'] - 1}").out == "0\n"


def test_values_come_back_as_they_were_typed(aios):
    deploy(aios, ECHO, f"run({TYPES}) -> ({TYPES})")
    words, bob = (
        "1 run -- Yes -5 12.5 -0.250049 bob,bob 'é \x1b[2J' 0x00ff",
        format_address(BOB.address),
    )
    values = (True, "-5", "1250000000", "-250049", [bob, bob], "é \x1b[2J", "00ff")
    assert aios(f"contract view --json {words}").json["output"] == dict(
        zip("abcdefg", values, strict=True)
    )
    for command in ("view", "call"):
        told = aios(f"contract {command} {words}").out
        assert all(part in told for part in ("12.5 AIOS", "-0.250049", f"{bob}, {bob}", "é "))
        assert "\x1b" not in told


@pytest.mark.parametrize(
    ("line", "code"),
    [
        ("view 2 run 1", "unknown_contract"),
        ("view 0 run 1", "unknown_contract"),
        ("view coin run 1", "address_malformed"),
        ("view 1 walk", "method_missing"),
        ("view 1 run", "arguments_wrong"),
        ("view 1 run 1.5", "arguments_wrong"),
        ("view 1 run 4294967296", "arguments_wrong"),
        ("call 1 run 1 --value 2", "value_unread"),
        ("deploy it.wasm 1", "arguments_wrong"),
        ("deploy nothing.wasm", "file_unreadable"),
        ("build .", "source_missing"),
        ("new x --from ../token", "unknown_template"),
    ],
)
def test_a_mistake_has_its_code(aios, line, code):
    deploy(aios, ECHO, "run(n: u32) -> u32")
    assert aios(f"contract {line} --json", 1).json["error"]["code"] == code


def test_without_a_fitting_abi_there_are_bytes_and_words_stay_text(aios):
    assert aios(f"contract view {deploy(aios, ECHO)} run c0ffee").out == "c0ffee\n"
    assert (
        aios(f"contract view {deploy(aios, ECHO, 'run(a: u32) -> u64')} run 1").out == "01000000\n"
    )
    assert aios("contract view 1 run").out == "\n"
    assert "does not fit the ABI" in aios("contract view 2 run 1").err
    assert "its methods: run" in aios("contract show 1").out
    shouting = deploy(aios, module(READ_INPUT + host("fail", 0, 6)))
    told = aios(f"contract view {shouting} run 611b5b324a0a", 1).err
    assert "\x1b" not in told
    assert told.count("\n") == 1


def test_a_task_file_names_policies(aios):
    aios("contract new gate --from licence-gate")
    gate = aios("contract deploy gate 4,42 --json").json["contract"]
    Path("base.bin").write_bytes(BASE)
    Path("test.bin").write_bytes(SHARD)
    task = example_task().replace("[64, 64, 10]", "[6, 8, 3]")
    task = re.sub(r"(?m)^budget = .*", 'budget = 5\nprotection = "default"', task)
    for keys, told in (
        (f'policies = ["{gate}"]', "the task names no datasets"),
        (f'policies = ["{gate}"]\npolicy_gas = 1000', "out_of_gas"),
        (f'policies = ["{format_address(BOB.address)}"]', "unknown_contract"),
        ('policies = ["gate"]', "task_malformed"),
    ):
        Path("task.toml").write_text(f"{keys}\n{task}")
        assert told in aios("learn submit task.toml", 1).err
    aios("contract new board --from reviewers")
    board = aios("contract deploy board 1 bob --json").json["contract"]
    Path("task.toml").write_text(f'policies = ["{board}"]\n{task}')
    id = json.loads(aios("learn submit task.toml --json").out.splitlines()[-1])["id"]
    assert board in aios(f"learn show {id}").out


@pytest.mark.slow
@pytest.mark.skipif(not COMPILER, reason="AIOS_ASSEMBLYSCRIPT names no folder with its compiler")
def test_assemblyscript_uses_the_same_interface(aios, monkeypatch):
    aios("contract new counter --from counter-ts")
    monkeypatch.setenv("PYTEST_ADDOPTS", "")
    Path("counter/node_modules").symlink_to(Path(COMPILER) / "node_modules")
    aios("contract test counter")
    built = aios("contract build counter --json").json["code"]
    aios("contract deploy counter")
    assert aios("contract show 1 --json").json["code"] == built
    assert aios("contract call 1 add 3 --json").json["output"] == "3"
