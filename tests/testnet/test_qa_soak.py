"""The soak without nodes: its accounting finds planted losses, and its report shows growth."""

import json
import re
import subprocess
import time
from collections import Counter
from dataclasses import replace
from io import BytesIO
from itertools import islice

import pytest
from matplotlib.image import imread

from p2p_aios.ledger.compute.parts import encode_part
from p2p_aios.system.children import PYTHON, child_environment
from p2p_aios.types.audit import WorkerStruck
from p2p_aios.types.compute import JobKind, JobRefunded, JobSettled, JobSubmitted, SubmitJob
from p2p_aios.types.confidential import WorkerFined
from p2p_aios.types.engines import EngineId, EnginePart, EngineSpec
from p2p_aios.types.money import Transfer, Transferred
from p2p_aios.types.receipt import Receipt
from p2p_aios.types.registry import EvidenceRecorded
from p2p_aios.types.trainings import PartPassed, TrainingSubmitted
from testnet.lab.qa.plots import draw_plots
from testnet.lab.qa.report import write_page
from testnet.lab.qa.results import TrialFindings
from testnet.lab.qa.soak import accounting
from testnet.lab.qa.soak.accounting import BoughtJob, ChainTally
from testnet.lab.qa.soak.cast import Role
from testnet.lab.qa.soak.faults import HOLD_S_MAX, LANES, schedule_faults
from testnet.lab.qa.soak.processes import name_program
from testnet.lab.qa.soak.sampling import ProcessSample, check_growth, compare_quarters
from testnet.lab.qa.soak.shifted_clock import install_clock, shift_clock
from tests.testnet.test_qa import MACHINE

BUYER, OTHER, WORKER = (bytes([n]) * 20 for n in (1, 2, 3))
FEE, PRICE = 1, 10
JOBS = [BoughtJob("first", BUYER, 0, 5, 0), BoughtJob("second", BUYER, 100, 5, 0)]


def id_of(number):
    return number.to_bytes(32, "big")


def order(tally, height, part, buyer=BUYER):
    """Returns the id of the order."""
    tally.height, job = height, id_of(height)
    arguments = encode_part(EnginePart(EngineSpec(EngineId("predict/aios", 1, 1)), 5, job, part))
    action = SubmitJob(JobKind.BATCH, (), arguments, PRICE, 100)
    tally.add_transaction(
        buyer, action, Receipt(job, "ok", FEE, (JobSubmitted(job, buyer, PRICE),))
    )
    return job


def buy(tally, height, part, buyer=BUYER):
    tally.add_event(JobSettled(order(tally, height, part, buyer), WORKER, id_of(0), PRICE, 0))


def test_a_confirmed_payment_that_the_chain_lacks_or_has_changed_is_lost():
    tally, sent = ChainTally(), Transferred(BUYER, OTHER, 7)
    for number, events in enumerate([(sent,), (replace(sent, amount=6),), ()]):
        tally.add_transaction(BUYER, Transfer(OTHER, 7), Receipt(id_of(number), "ok", FEE, events))
    lost = accounting.find_lost_payments(tally, {id_of(number): sent for number in range(4)})
    assert lost == [id_of(number).hex() for number in (1, 2, 3)]


def test_a_balance_must_follow_from_fees_and_events():
    tally, first = ChainTally(), {BUYER: 100, WORKER: 100}
    buy(tally, 1, 0)
    now = {BUYER: 100 - FEE - PRICE, WORKER: 100 + PRICE}
    assert accounting.find_wrong_balances(first, tally.changes, now) == []
    (wrong,) = accounting.find_wrong_balances(first, tally.changes, now | {WORKER: 100})
    assert wrong.endswith("has 100, not 110")


def test_a_part_is_paid_twice_only_within_one_job_and_not_after_a_refund():
    tally, jobs = ChainTally(), [*JOBS, BoughtJob("other", OTHER, 0, 5, 0)]
    tally.add_event(JobRefunded(order(tally, 1, 0), BUYER, PRICE, "no_worker"))
    buy(tally, 2, 0)
    buy(tally, 3, 0, OTHER)
    buy(tally, 100, 1)
    buy(tally, 101, 0)
    buy(tally, 102, 1)
    assert accounting.find_paid_twice(tally, jobs) == []
    buy(tally, 103, 1)  # under another id of the batch, too
    assert accounting.find_paid_twice(tally, jobs) == ["part 1 of second"]


def test_a_training_that_is_ordered_anew_pays_its_part_twice():
    tally = ChainTally(height=1)
    for number, twice in enumerate([[], ["part 0 of first"]]):
        tally.add_event(TrainingSubmitted(id_of(number), BUYER, 2 * PRICE))
        tally.add_event(PartPassed(id_of(number), 0, id_of(0), (WORKER, OTHER), PRICE))
        assert accounting.find_paid_twice(tally, JOBS) == twice


def test_rows_are_lost_if_they_differ_or_a_paid_job_has_no_output():
    tally, (first, second) = ChainTally(), JOBS
    buy(tally, 1, 0)
    assert accounting.count_lost_rows(tally, [first, replace(second, wrong_rows=None)]) == {}
    assert accounting.count_lost_rows(tally, [replace(first, wrong_rows=2)]) == {"first": 2}
    assert accounting.count_lost_rows(tally, [replace(first, wrong_rows=None)]) == {"first": 5}


@pytest.mark.parametrize(("text", "wrong"), [("a\nb\n", 0), ("a\nc\n", 1), ("", 2), ("a\nb\nb", 1)])
def test_an_output_is_compared_with_the_local_one(tmp_path, text, wrong):
    local, bought = tmp_path / "local", tmp_path / "bought"
    for folder, content in ((local, "a\nb\n"), (bought, text)):
        folder.mkdir()
        (folder / "rows").write_text(content)
    (bought / "proofs.cbor").touch()
    assert accounting.count_wrong_rows(bought / "rows", local / "rows", 9) == wrong
    assert accounting.count_wrong_rows(bought, local, 9) == (9 if wrong else 0)
    assert accounting.count_wrong_rows(tmp_path / "none", local, 9) == 9


@pytest.mark.parametrize(
    "event",
    [
        WorkerStruck(id_of(1), WORKER, 10),
        WorkerFined(id_of(1), WORKER, 1),
        EvidenceRecorded(WORKER, 0, 500),
    ],
)
def test_each_way_to_lose_a_bond_is_counted(event):
    tally = ChainTally(height=7)
    tally.add_event(event)
    (lost,) = tally.lost_bonds
    assert lost.endswith(f"in block 7 ({type(event).__name__})")


@pytest.mark.parametrize("lane", LANES)
def test_a_schedule_repeats_and_has_every_fault_in_each_cycle(lane):
    size = len(LANES[lane])
    first, again, other = (
        [*islice(schedule_faults(lane, s), 2 * size)] for s in (7200, 7200, 7201)
    )
    assert first == again != other
    assert Counter(fault for _, fault, _ in first) == dict.fromkeys(LANES[lane], 2)
    assert max(hold_s for *_, hold_s in first) <= HOLD_S_MAX
    assert not {fault.host for fault in LANES[lane]} & {"node-0", "ann", "north", "south", "hub-0"}


@pytest.mark.parametrize(
    ("line", "name"),
    [
        ("/env/bin/python3.11|-P|-m|p2p_aios.node.serving|7", "RPC"),
        ("/env/bin/python|-u|/env/ray/log_monitor.py|--logs-dir=x", "log_monitor"),
        ("/env/ray/raylet/raylet|--port=1", "raylet"),
        ("ray::WorkActor.answer   ||", "actor"),
    ],
)
def test_a_process_is_named_after_its_program(line, name):
    assert name_program(line.split("|")) == name


def test_a_shifted_clock_moves_only_the_wall_clock_of_its_programs(tmp_path):
    install_clock(tmp_path / "clock")
    shift_clock(tmp_path / "clock", -(10**6))
    program = "import time; print([time.time(), time.time_ns() / 1e9, time.monotonic()])"
    variables = child_environment() | {"PYTHONPATH": str(tmp_path / "clock")}
    before = time.time() - 10**6, time.monotonic()
    *walls, monotonic = json.loads(subprocess.check_output((*PYTHON, "-c", program), env=variables))
    assert all(before[0] <= wall <= time.time() - 10**6 for wall in walls)
    assert before[1] <= monotonic <= time.monotonic()


def soaked(seconds):
    """A validator leaks memory, and its RPC files. A gateway warms up. Two others are killed."""
    result = TrialFindings("soak", seconds, machine=MACHINE)
    result.figures = {"soaked_s": seconds, "epochs": 9, "paid_parts": 4, "errors": {"study: x": 1}}
    result.figures |= {"done": {"study": 2}, "turnovers": {"blocks": 3}}
    for step in range(41):
        at_s = seconds * step / 40
        held = {"validator": (100 + step, 9), "RPC": (50, 9 + step // 10)}
        held["gateway"] = (10 * min(step, 9) + 10, 9)
        held |= {"late": (step, step)} if step > 12 else {}
        held |= {"early": (step, step)} if step < 38 else {}
        for kind, (mib, files) in held.items():
            result.add("processes", [at_s, "validator", kind, hash(kind), mib, mib, files, 2])
        for role in Role:
            result.add("disks", [at_s, str(role), role, step])
        result.add("heights", [at_s, step])
    fault = {"harm": "kill", "host": "validator", "kind": "RPC", "at_s": 9, "hold_s": 5}
    result.series |= {"faults": [fault | {"recovery_s": 3.2}], "rounds": [["study", 1, 50]]}
    return result


def test_growth_is_judged_for_lasting_processes_in_a_long_run():
    long, short = soaked(7200), soaked(300)
    for result in (long, short):
        check_growth(result)
        assert len(compare_quarters(result)) == 3
    assert list(long.checks.values()) == [
        *("validator: validator from 114.5 to 135.0", "validator: RPC from 10.0 to 12.1")
    ]
    assert short.checks == {}


def test_the_mapped_pages_of_a_growing_database_are_shown_but_no_leak():
    result = soaked(7200)
    result.series["processes"] = [
        ProcessSample(*row)._replace(heap_mib=80, files=9) for row in result.series["processes"]
    ]
    check_growth(result)
    assert not any(result.checks.values())
    assert "114.5 → 135.0 (1.18) | 80.0 → 80.0 (1.00)" in write_page([result], {})


def test_the_report_has_plots_for_each_role_and_the_ratios():
    results = [soaked(300)]
    plots = draw_plots(results)
    page = write_page(results, plots)
    assert re.findall(r"!\[.*\]\((.*)\)", page) == [*plots]
    assert len(plots) == 1 + len(Role)
    assert all(imread(BytesIO(plot)).std() > 0 for plot in plots.values())
    assert "| validator: validator | 114.5 → 135.0 (1.18) |" in page
    assert "| kill RPC on validator | 1 | 3 |" in page
