"""Each function of the host, and the layouts of records as the manual and `aios.h` have them."""

import re
from dataclasses import replace
from struct import pack, unpack

import pytest

from p2p_aios.crypto.hashing import sha256
from p2p_aios.ledger.contracts import readings
from p2p_aios.ledger.contracts.host import ContractHost
from p2p_aios.ledger.fairness.queries import GetVerdict, get_report, get_verdict
from p2p_aios.ledger.learning.models import MODELS, GetModel
from p2p_aios.ledger.scores.queries import GetContribution, get_contribution
from p2p_aios.ledger.state import State
from p2p_aios.ledger.table import number_key
from p2p_aios.sdk.contracts.project import HEADER, TEMPLATES, build_contract, create_contract
from p2p_aios.types.datasets import DataUse, Purpose, Use, UseTerms
from p2p_aios.types.learning import Metric
from p2p_aios.vm.interface import HOST_FUNCTIONS
from testnet.lab.bench.ledger.worst_contracts import module
from tests.ledger.contracts.deploying import READ_INPUT, Deployed, host, new_world
from tests.ledger.datasets.test_datasets import register
from tests.ledger.fairness import test_standards as audits
from tests.ledger.world import ALICE, BOB, PARAMS, VALIDATORS, make_task
from tests.sources import ROOT

PAGE = (ROOT / "docs/reference/host.md").read_text()
NUMBER = "(i64.load (i32.const 0))"


def reader(world, call, size):
    """A function from arguments to the record that a call writes at 5000, or to None."""
    contract = Deployed(
        world, module(f"{READ_INPUT} (if {call} (then {host('output', 5000, size)}))")
    )
    return lambda arguments: contract.output(arguments) or None


def test_interface_host_header_and_manual_have_the_same_functions():
    offered = {name for name in vars(ContractHost) if name[0] != "_"}
    declared = set(re.findall(r" HOST\((\w+)\)\(", (TEMPLATES / HEADER).read_text()))
    described = dict(re.findall(r"^\| `(\w+)\((.*?)\)` \|", PAGE, re.M))
    assert offered == declared == set(described) == set(HOST_FUNCTIONS)
    for name, parameters in described.items():
        widths = bytes(0x7E if "i64" in each else 0x7F for each in parameters.split(",") if each)
        assert widths == HOST_FUNCTIONS[name].parameters, name


def test_the_header_and_the_manual_have_the_sizes_of_the_records(tmp_path):
    sizes = {name: int(size) for name, size in re.findall(r"^\| (\w+) \| (\d+) \| \w", PAGE, re.M)}
    assert len(sizes) == 6
    assert sizes == {name: getattr(readings, f"{name.upper()}_LAYOUT").size for name in sizes}
    create_contract(tmp_path)
    checks = (f"static_assert(sizeof({name.title()}) == {size});" for name, size in sizes.items())
    (tmp_path / "sizes.c").write_text("\n".join(('#include "aios.h"', *checks)))
    assert build_contract(tmp_path)


def test_a_contract_knows_where_it_is():
    world = new_world()
    numbers = ("(call $value )", "(call $height )", host("balance", 20))
    body = host("caller", 0) + host("address", 20)
    body += "".join(
        f"(i64.store (i32.const {40 + 8 * n}) {each})" for n, each in enumerate(numbers)
    )
    contract = Deployed(world, module(body + host("output", 0, 64)))
    contract.output(value=3)
    told = unpack("<20s20s3Q", contract.output(value=4))
    assert told == (ALICE.address, contract.address, 4, world.height, 7)


def test_a_buffer_gets_what_fits_and_a_value_can_be_deleted():
    def read(at):
        return f"(i32.store (i32.const {at}) {host('storage_read', 0, 1, at + 4, 2)})"

    write, delete = host("storage_write", 0, 1, 0, 5), host("storage_write", 0, 1, 0, 0)
    body = READ_INPUT + write + read(100) + delete + read(108) + host("output", 100, 16)
    assert Deployed(new_world(), module(body)).output(b"hello") == pack("<i4si4x", 5, b"he", -1)


@pytest.mark.parametrize(
    ("call", "cause"),
    [
        (host("caller", 65_517), "memory_out_of_bounds"),
        (host("caller", 65_516), "ok"),
        (host("caller", -1), "memory_out_of_bounds"),
        (f"(drop (memory.grow (i32.const 1))) {host('caller', 70_000)}", "ok"),
        (host("sha256", 1, 65_536, 0), "memory_out_of_bounds"),
        (host("sha256", 0, -1, 0), "out_of_gas"),
        (host("output", 0, 4097), "host_argument_wrong"),
        (host("output", 0, -1), "host_argument_wrong"),
        (host("storage_write", 0, 64, 0, 4096), "ok"),
        (host("emit", 0, 1, 0, 0), "host_argument_wrong"),
        (host("transfer", 0, "-1L"), "funds_insufficient"),
        (host("fail", 0, -1), "contract_refused"),
    ],
)
def test_the_host_checks_what_it_gets(call, cause):
    assert Deployed(new_world(), module(call)).call().code == cause


def test_the_words_of_a_contract_are_cut_between_characters():
    contract = Deployed(new_world(), module(READ_INPUT + host("fail", 0, 300)))
    assert contract.call("run", b"\xff" + "é".encode() * 150).events[0].message == "é" * 99


def test_hashes_and_signatures():
    body = host("sha256", 97, 5, 200) + host("verify", 0, 200, 33, 5000)
    signer = reader(new_world(), body, 20)
    signed = BOB.public_key + BOB.sign_digest(sha256(b"hello"))
    assert signer(signed + b"hello") == BOB.address
    assert signer(signed + b"hallo") is signer(bytes(97)) is None


def test_tasks_and_datasets():
    world = new_world()
    dataset = register(world, ALICE, "data", terms=UseTerms((Use.RESEARCH, Use.NON_COMMERCIAL)))
    height, spec = world.height, make_task(data=DataUse((dataset,), Purpose.RESEARCH))
    task = world.last_id(BOB, spec)
    read = reader(world, host("read_task", 0, 5000), 592)
    assert read(task) == pack("<7Q24s512s", 0, 0, 0, spec.budget, 3, 2, 1, BOB.address, dataset)
    assert read(dataset) is None
    read = reader(world, host("read_privacy", 0, 5000), 40)
    assert (read(task), read(dataset)) == (pack("<2q24x", -1, -1), None)
    read = reader(world, host("read_dataset", 0, 5000), 88)
    assert read(dataset)[:56] == pack("<4Q24s", 1 << 42 | 1 << 46, height, 1, 0, ALICE.address)
    assert read(task) is None


def test_models_and_their_fairness():
    world = audits.new_world()
    read = reader(world, host("read_model", NUMBER, 5000), 80)
    assert read(pack("<Q", 1))[8:] == pack("<2Q24s32x", 0, 0, ALICE.address)
    assert read(pack("<q", -1)) is None
    fairness = reader(world, host("read_fairness", NUMBER, "(i64.load (i32.const 8))", 5000), 80)
    assert fairness(pack("<2Q", 1, 1)) is fairness(pack("<2Q", 1, 0)) is None
    audits.settle(world, audits.UNFAIR)
    report = get_verdict.answer(world.state, PARAMS, GetVerdict(1, 1)).report
    assert unpack("<10Q", fairness(pack("<2Q", 1, 1))) == (3, *figures_of(report))
    assert world.events[-1].gas_used == 1_332_087

    state, metrics = State(world.state), (Metric("r2", -5),)
    scored = replace(state.require(MODELS, number_key(1)), metrics=metrics, fairness=audits.TERMS)
    state.put(MODELS, number_key(1), replace(scored, tallies=audits.FAIR.tallies))
    world.state |= state.writes()
    report = get_report.answer(world.state, PARAMS, GetModel(1))
    assert unpack("<10Q", fairness(pack("<2Q", 1, 0))) == (0, *figures_of(report))
    assert world.events[-1].gas_used == 897_087
    metric = reader(world, host("read_metric", NUMBER, 8, 2, 5000), 8)
    assert (metric(pack("<Q2s", 1, b"r2")), metric(pack("<Q2s", 1, b"f1"))) == (
        pack("<q", -5),
        None,
    )


def figures_of(report):
    (column,) = report.columns
    gaps = (column.parity_difference, column.equalized_odds_difference, column.error_difference)
    return report.rows, *(
        n for each in (report.f_normalised, *gaps) for n in (each.value, each.high)
    )


def test_scores():
    world, founder = new_world(), VALIDATORS[0].address
    score = reader(world, host("read_score", 0, 5000) + "(i32.const 1)", 16)
    told = unpack("<2Q", score(founder))
    assert (
        told[0] == get_contribution.answer(world.state, PARAMS, GetContribution(founder)).influence
    )
    assert told[0] > 0
    assert score(BOB.address) == bytes(16)
