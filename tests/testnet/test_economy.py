"""`aios econ sim`: whether any strategy earns more than honest work."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from p2p_aios.cli.main import main
from p2p_aios.errors import Invalid
from testnet.lab.economy.figures import compare, income_map, run_economies
from testnet.lab.economy.prices import price_of_point, return_of_seats
from testnet.lab.economy.strategies import STRATEGIES
from testnet.lab.economy.trial import EconomyResult, EconomyTrial, gini, play

SMALL = EconomyTrial("honest", contributors=2, epochs=2, payment=1, seed=0)


def test_a_group_that_orders_from_itself_pays_for_it() -> None:
    """Nobody else offers its kind of job, so the chain draws only its members."""
    results = run_economies((SMALL, replace(SMALL, strategy="colluding")), lambda _: None)
    assert compare(results)[1].ratio < 1
    assert play(SMALL) == results[SMALL]


def test_a_stranger_has_no_reputation_for_free() -> None:
    """An order of 0.01 AIOS gives less than two points and a half."""
    assert price_of_point(1) > 0.004


def test_bought_influence_brings_back_less_than_it_cost() -> None:
    """Not even if nobody else ever works."""
    # Later eras pay half as much as the one before. So all together pay less than twice the first.
    assert 2 * return_of_seats(1460, 0.0) < 1
    assert return_of_seats(1460, 1.0) < 0.05


def test_gini() -> None:
    assert gini([5, 5, 5]) == pytest.approx(0)
    assert gini([0, 0, 0, 8]) == pytest.approx(3 / 4)
    assert gini([0, 0]) == 0


def test_unknown_strategies() -> None:
    with pytest.raises(Invalid) as refused:
        play(replace(SMALL, strategy="none"))
    assert refused.value.code == "unknown_strategy"


def test_the_command_writes_tables_a_picture_and_a_report(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("testnet.lab.economy.report.RATED_AMONG", (1,))
    picture, report = tmp_path / "economy.png", tmp_path / "economy.md"
    command = f"econ sim --strategy copying --owners 2 --payment 1 --epochs 1 -o {picture}"
    assert main([*command.split(), "--report", str(report), "--json"]) == 0
    comparisons = json.loads(capsys.readouterr().out)["comparisons"]
    assert [each["strategy"] for each in comparisons] == ["honest", "copying"]
    assert comparisons[1]["ratio"] < 1
    assert picture.read_bytes().startswith(b"\x89PNG")
    assert "| copying |" in report.read_text()


@pytest.mark.slow
def test_no_strategy_earns_more_than_honest_work() -> None:
    trials = [
        EconomyTrial(strategy.name, contributors=10, epochs=10, payment=payment, seed=0)
        for strategy in STRATEGIES
        for payment in (0.5, 20)
    ]
    compared = compare(run_economies(trials, lambda _: None))
    assert not [each for each in compared if each.pays]
    honest = [each.ratio for each in compared if each.strategy == "honest"]
    assert honest == pytest.approx([1, 1], abs=0.5)


def test_the_table_tells_luck_from_a_strategy() -> None:
    """One lucky owner earns 190 AIOS, whatever it does. Nine others earn 90."""
    lucky = EconomyResult(190, 90, spread_aios=20, reward_gini=0, influence_gini=0)
    results = {EconomyTrial(name, 10, 1, 1.0, 0): lucky for name in ("honest", "copying")}
    shown = {name: tile.text for name, (tile,) in income_map(compare(results)).rows}
    assert shown == {"honest": "190 ±20", "copying": "190", "100 % is": "100 AIOS"}
