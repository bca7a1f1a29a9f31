"""The DAO at the command line, on a chain in one process."""

import shlex
from dataclasses import replace
from pathlib import Path

import pytest

from p2p_aios.cli.shell.keyring import add_key
from p2p_aios.crypto.keys import format_address
from p2p_aios.types.activation import FOUNDING
from testnet.lab.bench.ledger.worst_contracts import module
from tests.cli.test_cli_contract import deploy
from tests.ledger.contracts.deploying import data, host
from tests.ledger.fairness.test_standards import FAIR, MODEL, STANDARD, UNFAIR
from tests.ledger.governance.voting import TERMS, editions
from tests.rpc import world
from tests.rpc.world import ALICE, BOB, VALIDATOR


@pytest.fixture(autouse=True)
def genesis(monkeypatch, request):
    """Its periods are long enough that only `advance` ends them."""
    terms = replace(TERMS, delay_blocks=20, voting_blocks=40, timelock_blocks=20, grace_blocks=9999)
    chapters = getattr(request, "param", editions(terms))
    monkeypatch.setattr(world, "GENESIS", replace(world.GENESIS, chapters=chapters))


@pytest.fixture
def aios(run, node, keys, tmp_path, monkeypatch):
    """Blocks come only with transactions, and from `aios.advance`."""
    assert keys
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("AIOS_KEY", "alice")
    add_key("validator", VALIDATOR, None)
    node.call(node.stop)
    node.call(node.start, lambda: node.backend.run(idle_s=3600))

    def aios(line, status=0):
        ran = run(*shlex.split(line))
        assert ran.code == status, ran.out + ran.err
        return ran

    aios.advance = lambda blocks: node.call(world.make_blocks, node.backend, blocks)
    return aios


def accept(aios, *numbers):
    aios.advance(20)
    for number in numbers:
        aios(f"gov vote {number} yes")
    aios.advance(60)


def enact(aios, options):
    number = aios(f"gov propose Title {options} --json").json["proposal"]["number"]
    accept(aios, number)
    return aios(f"gov execute {number} --json").json["words"]


def refusal(aios, line, status=1):
    return aios(f"{line} --json", status).json["error"]["code"]


def test_from_a_delegation_to_a_new_price(aios):
    assert refusal(aios, "gov propose Cheap --set work_price=0.5") == "power_insufficient"
    assert "no influence" in aios("gov delegate bob").err
    aios("gov delegate alice --key validator")
    assert "voting power   100 %" in aios("gov power").out
    assert f"delegated to {format_address(ALICE.address)}" in aios("gov power validator").out
    Path("why.txt").write_bytes("\ufeffFirst\r\nIt does this:\x1b[2J\r\n".encode())
    told = aios("gov propose 'Dear\nrounds' --set work_price=0.5 --description-file why.txt").out
    assert "Dear\\nrounds" in told
    assert "  > First\n  > It does this:\\x1b[2J\n" in told
    assert "work_price changes from 0.0001 AIOS to 0.5 AIOS" in told
    aios("gov propose Other --set work_price=0.25")
    aios("gov propose Mistake --set quorum=0.9")
    assert "cancelled" in aios("gov cancel 3").out
    assert "in about" in aios("gov vote 1 yes --timeout 1", 3).err
    accept(aios, 1, 2)
    assert "does exactly this" in aios("gov show 2").out
    assert "executed in block" in aios("gov execute 1").out
    shown = aios("gov show 2").out
    assert "it would fail now [effects_changed]" in shown
    assert "from 0.5 AIOS to 0.25 AIOS" in shown
    nonce = aios("account show alice --json").json["nonce"]
    assert refusal(aios, "gov execute 2") == "effects_changed"
    assert aios("account show alice --json").json["nonce"] == nonce
    assert [row["state"] for row in aios("gov list --json").json] == [
        *("cancelled", "ready", "executed")
    ]
    assert aios("gov show 1 --votes").out.split()[-3:] == ["yes", "100", "%"]
    aios.advance(40)
    assert "0.5 AIOS" in aios("gov status").out


def test_a_model_is_gated_promoted_named_and_rolled_back(aios, node):
    aios("gov delegate alice --key validator")
    for action in (MODEL, MODEL, STANDARD):
        node.call(node.backend.act, (ALICE, action))
    (opened,) = enact(aios, "--gate loans --standard 1 --odds-gap 0.5")
    assert "standard 1 with parity gap ≤ 0.100, odds gap ≤ 0.500" in opened
    assert "fairness audit 1 --standard 1" in aios("gov propose T --promote loans=1", 1).err
    node.call(world.settle_audit, node.backend, 1, UNFAIR)
    node.call(world.settle_audit, node.backend, 2, FAIR)
    assert "parity gap may be as large as" in aios("gov propose T --promote loans=loans@1", 1).err
    deploy(aios, module("", more='(func (export "allow_task"))'))
    assert refusal(aios, "gov propose T --gate loans --gate-policy 1") == "method_missing"
    deploy(aios, module("", more='(func (export "allow_model"))'))
    assert ", policy aios1" in aios("gov propose T --promote loans=2 --policy 2 --dry-run").out
    assert (
        "parity gap ≤ 0.1004,"
        in aios("gov propose T --gate loans --parity-gap 0.1004 --dry-run").out
    )
    assert refusal(aios, "fairness list --model dao/loans") == "unknown_model"
    assert "to model 2 (loans@2)" in enact(aios, "--promote loans=loans")[0]
    assert "passed" in aios("fairness list --model dao/loans").out
    changed, *moves = enact(aios, "--gate loans --odds-gap none --retire loans=1 --roll-back loans")
    assert "odds gap" not in changed.partition(" to ")[2]
    assert moves == [
        "model 1 (loans@1) is retired from loans for ever; the channel then has model 2 (loans@2)",
        "loans is rolled back from model 2 (loans@2) to no model",
    ]


def test_a_call_is_shown_by_its_abi_and_text_stays_text(aios):
    aios("gov delegate alice --key validator")
    aios.advance(40)
    size = host("input", 8, 4096)
    body = f"(drop {host('value')}) {host('emit', 0, 4, 8, size)} {host('output', 4, 1)}"
    abi = "run(to: address, why: text) -> bool\nevent Seen(to: address, why: text)"
    deploy(aios, module(body, more=data(0, b"Seen\1")), abi)
    bob = format_address(BOB.address)
    paid, *_, emitted, called = enact(
        aios, """--spend bob=1.5 --call '1 run bob "a), b"' --value 2"""
    )
    assert paid == f"the treasury pays 1.5 AIOS to {bob}"
    assert emitted.endswith(f"emits Seen(to={bob}, why='a), b')")
    assert called.startswith(f"the DAO calls run(to={bob}, why='a), b') of aios1")
    assert called.endswith("which returns yes; this is its call number 1 there")
    assert aios("account show bob --json").json["balance"] == "150000000"


def test_bad_input_is_refused_before_anything_is_sent(aios):
    aios("gov delegate alice --key validator")
    for options, code in {
        "--set nothing=1": "unknown_parameter",
        "--set task_seats_max=1.5": "number_malformed",
        "--set task_seats_max=-1": "number_malformed",
        "--set quorum=a%": "number_malformed",
        "--set quorum=nan": "number_malformed",
        "--set quorum=40": "params_out_of_range",
        "--set work_price=1,5": "amount_malformed",
        "--spend bob=999999999": "treasury_insufficient",
        "--roll-back Loans!": "name_malformed",
        "--roll-back loans": "unknown_channel",
        "--cancel-task 12": "id_malformed",
        "--gate loans --standard 7": "unknown_standard",
        "--set quorum=0.5 --description-file missing": "proposal_malformed",
        f"--set quorum=0.5 --description {'é' * 2049}": "proposal_malformed",
        " ".join(["--spend bob=1"] * 17): "proposal_malformed",
    }.items():
        assert refusal(aios, f"gov propose T {options}") == code, options
    for options in ("", "--set quorum", "--gate new", "--parity-gap 0.1", "--call 1", "--value 1"):
        aios(f"gov propose T {options}", 2)
    assert refusal(aios, "gov propose ' ' --set quorum=0.5") == "proposal_malformed"
    assert refusal(aios, "gov vote 1 yes") == refusal(aios, "gov show 1") == "unknown_proposal"
    assert "did you mean work_price?" in aios("gov propose T --set workprice=1", 1).err
    tried = aios("gov propose T --set quorum=50% --set voting_blocks=8 --dry-run --json").json
    assert tried["effects"][0]["after"] == 500_000_000
    assert "from 40 to 8 (about 4 s)" in tried["words"][1]
    assert aios("account show alice --json").json["nonce"] == 0


@pytest.mark.parametrize("genesis", [FOUNDING], indirect=True)
def test_a_chain_without_the_chapter_says_what_to_do(aios):
    for line in ("status", "power", "delegate bob", "propose T --set quorum=0.5"):
        assert "aios testnet upgrade" in aios(f"gov {line}", 1).err
