"""`aios learn why` and `plot`, on a task with honest and dishonest contributors."""

import re
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from compute.export.descriptions import REASONS
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.keys import format_address
from p2p_aios.ledger.learning.phases import TRANSITIONS, Cause
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.solo.rounds import attest_result, inspect_updates, open_round, submit_updates
from p2p_aios.types.compute import JobKind, RegisterWorker
from p2p_aios.types.learning import (
    DeclineSeat,
    Metric,
    NamedContributor,
    Reason,
    RoundResult,
    Score,
    SeatRefusal,
    Verdict,
    refusal_code,
)
from p2p_aios.types.model import ModelKind, Objective
from p2p_aios.types.protection import Protection
from p2p_aios.units import Hash
from tests.cli.conftest import Node, Run
from tests.compute.lesson import CAST, KEYS, Lesson, giant, honest, hostile, open_lesson, teach
from tests.rpc.world import ALICE, BOB, TASK, WORKER

REWARDS = Path(__file__).parents[2] / "docs/concepts/rewards.md"


@pytest.fixture
def task(node: Node) -> Iterator[Hash]:
    """With two rounds. No block ends the third one while a test runs."""
    with node.paused():
        task: Hash = node.call(open_lesson, node.backend)
        lesson = Lesson()
        for _ in range(2):
            node.call(teach, node.backend, task, lesson)
        yield task


def test_why_each_contributor_earned_what_it_did(run: Run, task: Hash) -> None:
    found = run("learn", "why", task.hex(), "--round", "0", "--recompute", "--json").json
    assert (found["phase"], found["verified"], found["differences"]) == ("settled", True, [])
    cast = {format_address(key.address): act for key, act in zip(KEYS, CAST, strict=True)}
    seats = {cast[seat["worker"]]: seat for seat in found["seats"]}
    assert seats[honest]["reason"] == "earned"
    assert (seats[hostile]["reason"], seats[hostile]["payment"]) == ("left_out", "0")
    assert (seats[giant]["reason"], seats[giant]["bond"]) == ("update_out_of_range", "lost")
    whole = max(int(found["impact_sum"]), found["reference"])
    impact = seats[honest]["impact"]
    assert int(seats[honest]["payment"]) == int(found["budget"]) * impact // whole
    # Without a number: the last round that is closed.
    text = run("learn", "why", task.hex()).out
    assert text.startswith("round 1: settled, ")
    assert REASONS["left_out"] in text
    assert "1 lost" in text


def test_why_one_contributor_earned_what_it_did(run: Run, task: Hash) -> None:
    owner = format_address(KEYS[0].address)
    (seat,) = run("learn", "why", task.hex(), owner, "--round", "0", "--json").json["seats"]
    assert seat["worker"] == owner
    absent = format_address(BOB.address)
    (seat,) = run("learn", "why", task.hex(), absent, "--json").json["seats"]
    assert (seat["reason"], seat["payment"], seat["bond"]) == ("not_seated", "0", "none")
    assert "not_seated" in run("learn", "why", task.hex(), absent).out
    missing = run("learn", "why", task.hex(), "--round", "7", "--json")
    assert missing.json["error"]["code"] == "unknown_round"


async def settle_regression(solo) -> Hash:
    """One round, in which WORKER trains and ALICE declines."""
    kinds, bond = (JobKind.TRAIN,), solo.chain.params.worker_bond_min
    offer = RegisterWorker(solo.key.address, 2, kinds, bond, protection=Protection(0, 0))
    await solo.act((WORKER, offer), (ALICE, offer))
    model = replace(TASK.model, layers=(64, 1), kind=ModelKind.LINEAR)
    named = (NamedContributor(WORKER.address, 1200), NamedContributor(ALICE.address, 30))
    spec = replace(TASK, model=replace(model, objective=Objective.REGRESSION), contributors=named)
    (task,) = await solo.act((ALICE, spec))
    opened = await open_round(solo, task, 0)
    await solo.act((ALICE, DeclineSeat(task, 0, SeatRefusal("no_rows", "gone\x1b[2J\n", False))))
    score, metrics = Score(5 << 24, 0, 100), (Metric("rmse", 750_000),)
    result = RoundResult(cid_of(b"model"), score, (7,), 7, (Reason.EARNED,), metrics)
    await submit_updates(solo, opened, {WORKER: cid_of(b"update")})
    await inspect_updates(solo, opened, (Verdict.ACCEPTED,))
    await attest_result(solo, opened, result)
    return task


def test_a_regression_with_stated_rows_and_a_declined_seat(run: Run, node: Node) -> None:
    with node.paused():
        task = node.call(settle_regression, node.backend)
        text = run("learn", "why", task.hex(), "--round", "0").out
        told = run("learn", "why", task.hex(), "--round", "0", "--json").json
    assert text.splitlines()[0] == ("round 0: settled, RMSE 0.75, the best round so far")
    assert "correct" not in text
    assert "1,200 rows" in text
    assert f"{format_address(ALICE.address)} declined: no_rows: gone\\x1b[2J\\n\n" in text
    assert [metric["name"] for metric in told["metrics"]] == ["rmse"]
    refusals = {seat["rows"]: seat["refusal"] for seat in told["seats"]}
    assert (refusals[1200], refusals[30]["code"]) == (None, "no_rows")


def test_every_reason_is_explained() -> None:
    codes = {reason.code for reason in Reason}
    codes |= {refusal_code(verdict) for verdict in Verdict if verdict is not Verdict.ACCEPTED}
    codes |= {"not_seated", "update_uncommitted", "update_unrevealed", "blocks_full"}
    codes |= {"repays_earlier_harm", "seat_declined"}
    codes |= {
        cause.value for (_, cause), phase in TRANSITIONS.items() if phase is RoundPhase.VOIDED
    }
    assert set(REASONS) == codes
    assert Cause.TOO_FEW in codes
    section = (
        REWARDS.read_text().split("## Why a contributor was paid, or not\n")[1].split("\n#")[0]
    )
    table = [line for line in section.splitlines() if line.startswith("| `")]
    assert {code for line in table for code in re.findall(r"`(\w+)`", line.split("|")[1])} == codes


def test_the_course_of_a_task_as_a_picture(run: Run, task: Hash, tmp_path: Path) -> None:
    file = tmp_path / "curve.svg"
    drawn = run("learn", "plot", task.hex(), "-o", str(file), "--json").json
    assert drawn == {"file": str(file), "rounds": 2}
    assert "<svg" in file.read_text()
    assert run("learn", "plot", task.hex(), "-o", "curve.gif").code == 2


def test_no_picture_without_a_closed_round(run: Run, node: Node) -> None:
    with node.paused():
        task = node.call(open_lesson, node.backend)
        found = run("learn", "plot", task.hex(), "--json")
    assert found.json["error"]["code"] == "round_unsettled"
