"""The figure of a learning task, for tasks of any size."""

from dataclasses import replace
from xml.etree import ElementTree

import pytest

from compute.export.descriptions import short_address
from compute.export.figures import WORKERS_SHOWN, choose_rows, draw_task, mark_of
from p2p_aios.cli.shell.display import score_text
from p2p_aios.codec.cid import cid_of
from p2p_aios.ledger.learning.queries import RoundView, SeatView
from p2p_aios.ledger.learning.reasons import BondState
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.types.learning import Metric, Score, Verdict
from p2p_aios.units import AIOS, ZERO_HASH, Address, Amount, Height

MODEL = cid_of(b"model")


def worker(number: int) -> Address:
    return Address(bytes((number,)) * 20)


def seat(number: int, reason: str, paid: float = 0) -> SeatView:
    is_lost = reason.startswith("update_")
    return SeatView(
        worker=worker(number),
        weight=Amount(AIOS),
        has_committed=True,
        update=MODEL,
        verdict=Verdict.MALFORMED if is_lost else Verdict.ACCEPTED,
        impact=None if is_lost else 1,
        paid=Amount(int(paid * AIOS)),
        debt=0,
        reason=reason,
        bond=BondState.LOST if is_lost else BondState.RETURNED,
    )


def settled(number: int, *seats: SeatView) -> RoundView:
    return RoundView(
        task=ZERO_HASH,
        round=number,
        phase=RoundPhase.SETTLED,
        base=MODEL,
        previous=None,
        best=MODEL,
        seats=seats,
        rows=(),
        deadline=None,
        members=(),
        seed=None,
        aggregate=MODEL,
        score=Score((9 - number % 9) << 24, number % 10, 9),
        reference=1,
        code=None,
        opened=Height(1),
        closed=Height(2),
    )


def voided(number: int, *seats: SeatView) -> RoundView:
    round_ = settled(number, *seats)
    return replace(round_, phase=RoundPhase.VOIDED, score=None, code="too_few_updates")


def test_each_contributor_has_a_line_with_what_it_earned() -> None:
    rounds = [
        settled(0, seat(1, "earned", 2.5), seat(2, "harmful"), seat(3, "update_malformed")),
        voided(1, seat(1, "too_few_updates", 1)),
    ]
    picture = draw_task("a task & its name", rounds, "svg")
    texts = {"".join(each.itertext()).strip() for each in ElementTree.fromstring(picture).iter()}
    assert {"a task & its name", "3.50 AIOS", "0.00 AIOS", "refused"} <= texts
    assert {short_address(worker(number)) for number in (1, 2, 3)} <= texts
    assert draw_task("a task & its name", rounds, "svg") == picture


def test_the_accuracy_is_that_at_the_threshold() -> None:
    view = replace(settled(0, seat(1, "earned", 1)), metrics=(Metric("decided_accuracy", 821_000),))
    assert b"82.1 %" in draw_task("bank", [view], "svg")


def test_a_regression_shows_its_error_and_the_best_round() -> None:
    rounds = [
        replace(settled(number, seat(1, "earned", 1)), metrics=(Metric("rmse", error),))
        for number, error in enumerate((900_000, 750_000, 812_500))
    ]
    picture = draw_task("wine", rounds, "svg", is_regression=True, best=1)
    texts = {(text.text or "").strip() for text in ElementTree.fromstring(picture).iter()}
    assert {"RMSE, solid", "RMSE 0.8125", "best: round 1"} <= texts
    assert not any(text.endswith("%") for text in texts)


def test_a_score_without_correct_rows_shows_its_loss() -> None:
    assert score_text(Score(25 << 24, 0, 100)) == "mean loss 0.25 on 100 rows"


def test_marks() -> None:
    marks = {
        mark_of(seat(1, reason, paid))
        for reason, paid in (
            ("earned", 1), ("no_gain", 0), ("repeats_earlier_work", 0.1), ("harmful", 0),
            ("update_duplicate", 0), ("left_out", 0),
        )
    }  # fmt: skip
    assert marks == {"earned", "no gain", "copy", "harmful", "refused"}
    absent = replace(seat(1, "update_uncommitted"), bond=BondState.NONE, update=None)
    assert mark_of(absent) is None


def test_of_a_crowd_the_best_and_the_worst_have_their_own_lines() -> None:
    crowd = [seat(number, "earned", number) for number in range(1, 40)]
    rows = choose_rows([settled(0, *crowd, seat(99, "update_duplicate"))])
    assert len(rows) == WORKERS_SHOWN + 1
    assert rows[0].workers == {worker(39)}
    assert rows[-2].workers == {worker(99)}
    assert rows[-1].name == "30 others"
    assert sum(len(row.workers) for row in rows) == 40


@pytest.mark.parametrize("count", [1, 300])
def test_few_and_many_rounds(count: int) -> None:
    rounds = [settled(number, seat(1, "earned", 1)) for number in range(count)]
    assert draw_task("rounds", rounds, "png").startswith(b"\x89PNG")
    assert draw_task("no new model", [voided(0, seat(1, "no_quorum"))], "pdf").startswith(b"%PDF")
