"""`aios attack`: hostile contributors on a chain in one process."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from p2p_aios.cli.main import main
from p2p_aios.errors import Invalid
from testnet.lab.attack import results
from testnet.lab.attack.play import play
from testnet.lab.attack.results import run_trials
from testnet.lab.attack.trial import ABSENT, HONEST, Trial, TrialResult

POISONS = (
    *("sign-flip", "label-flip", "alie", "alie-optimal", "ipm", "ipm-optimal"),
    *("mimic", "gaussian", "non-finite", "huge", "heal"),
)
KEPT = 0.9
"""Smallest share of the accuracy without attackers."""
SMALL = Trial(honest=4, hostile=1, rounds=3, spread="gamma:1")


async def test_hostile_updates_earn_nothing_and_do_little_harm() -> None:
    alone = await play(replace(SMALL, attack=ABSENT))
    attacked = await play(replace(SMALL, attack="sign-flip"))
    ruined = await play(replace(SMALL, attack="huge", rule="mean"))
    assert alone.accuracy > 0.7
    assert attacked.accuracy > alone.accuracy - 0.1
    assert attacked.hostile_income == 0 < attacked.honest_income
    assert ruined.accuracy < 0.3


async def test_equal_trials_give_equal_results() -> None:
    trial = replace(SMALL, attack="gaussian", rounds=2)
    assert await play(trial) == await play(trial)


async def test_updates_that_are_not_numbers_cost_the_bond() -> None:
    found = await play(replace(SMALL, attack="non-finite", rounds=2))
    assert (found.refused, found.voided) == (2, 0)
    assert found.hostile_income < 0


async def test_attackers_that_send_the_same_update_are_not_refused() -> None:
    for attack in ("mimic", "lazy"):
        found = await play(replace(SMALL, attack=attack, hostile=2, rounds=1))
        assert found.refused == 0


@pytest.mark.parametrize(
    ("wrong", "code"),
    [
        ({"attack": "none"}, "unknown_attack"),
        ({"rule": "none"}, "unknown_rule"),
        ({"rule": "krum+none"}, "unknown_rule"),
        ({"spread": "gamma:2"}, "spread_malformed"),
        ({"rule": "krum", "hostile": 4}, "hostile_too_many"),
    ],
)
async def test_impossible_trials(wrong: dict[str, str | int], code: str) -> None:
    with pytest.raises(Invalid) as refused:
        await play(replace(SMALL, **wrong))  # type: ignore[arg-type]
    assert refused.value.code == code


def test_an_interrupted_run_continues(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file = tmp_path / "home" / "attack.jsonl"
    played: list[Trial] = []

    def run(trial: Trial) -> TrialResult:
        played.append(trial)
        if len(played) == 3:
            raise KeyboardInterrupt
        return TrialResult(trial.seed / 8, 1, 2, 3, 4)

    monkeypatch.setattr(results, "run_trial", run)
    trials = [replace(SMALL, seed=seed) for seed in range(4)]
    shares: list[float] = []
    with pytest.raises(KeyboardInterrupt):
        run_trials(trials, file, 1, shares.append)
    with file.open("a") as lines:
        lines.write('[{"rule"')
    found = run_trials(trials, file, 1, shares.append)
    assert [each.seed for each in played] == [0, 1, 2, 2, 3]
    assert [found[trial].accuracy for trial in trials] == [0, 1 / 8, 2 / 8, 3 / 8]
    assert shares == [0, 0.25, 0.5, 0.5, 0.75, 1]
    monkeypatch.setattr(results, "_sources", lambda: [Path(__file__)])
    run_trials(trials[:1], file, 1, shares.append)
    assert len(played) == 6


@pytest.mark.slow
def test_processes_that_work_side_by_side_give_the_same_results() -> None:
    trials = [replace(SMALL, rounds=1, seed=seed) for seed in range(3)]
    found = run_trials(trials, None, 2, lambda _: None)
    assert found == run_trials(trials, None, 1, lambda _: None)
    with pytest.raises(Invalid, match="unknown_rule"):
        run_trials([replace(trial, rule="none") for trial in trials], None, 2, lambda _: None)


def test_the_command_shows_accuracy_and_income(
    capsys: pytest.CaptureFixture[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("os.cpu_count", lambda: 1)
    sizes = ["--honest", "3", "--hostile", "1", "--rounds", "1", "--rule", "default"]
    command = ["attack", *sizes, "--attack", "lazy", "--file", str(tmp_path / "results")]
    assert main([*command, "--json"]) == 0
    cells = json.loads(capsys.readouterr().out)["cells"]
    assert [cell["attack"] for cell in cells] == [ABSENT, HONEST, "lazy"]
    assert cells[2]["income"] == 0 < cells[1]["income"] == 1
    assert main(command) == 0
    shown = capsys.readouterr().out
    assert "accuracy, %" in shown
    assert "honest work, AIOS" in shown


def test_the_grid_shows_the_worst_attack_of_each_cell(
    capsys: pytest.CaptureFixture[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def run(trial: Trial) -> TrialResult:
        harm = (trial.attack == "mimic") * trial.hostile / 10
        income = {"mimic": 200, "label-flip": 10 + trial.seed}.get(trial.attack, 0)
        return TrialResult(0.9 - harm - trial.seed / 100, 100, income, 0, 0)

    monkeypatch.setattr(results, "run_trial", run)
    monkeypatch.setattr("os.cpu_count", lambda: 1)
    drawn = tmp_path / "grid.svg"
    command = ["attack", "--grid", "byzfl", "--rule", "krum", "--file", str(tmp_path / "results")]
    assert main([*command, "-o", str(drawn), "--json"]) == 0
    cells = json.loads(capsys.readouterr().out)["cells"]
    assert len(cells) == 16
    assert {cell["attack"] for cell in cells} == {"mimic"}
    assert [round(cell["accuracy"], 3) for cell in cells[:4]] == [0.79, 0.69, 0.59, 0.49]
    # On a chain, nobody can copy an update of the same round.
    assert {cell["best_paid"] for cell in cells} == {"label-flip"}
    assert cells[0]["income"] == pytest.approx(0.11)
    assert cells[0]["income_error"] == pytest.approx(0.01 / 3**0.5)
    assert "49.0" in drawn.read_text()
    assert main([*command, "-o", str(tmp_path / "grid.gif")]) != 0


@pytest.mark.slow
@pytest.mark.parametrize("attack", POISONS)
async def test_the_default_rule_keeps_the_accuracy_and_does_not_pay_for_harm(attack: str) -> None:
    """Two of ten contributors are hostile, and all have different data."""
    trial = Trial(attack=attack, honest=8, hostile=2, rounds=8)
    found = await play(trial)
    assert found.accuracy > KEPT * (await _play_alone(trial)).accuracy
    assert found.hostile_income < found.honest_income / 2


_alone: dict[Trial, TrialResult] = {}


async def _play_alone(trial: Trial) -> TrialResult:
    """The same trial without attackers. It is played once for all tests."""
    alone = replace(trial, attack=ABSENT)
    if alone not in _alone:
        _alone[alone] = await play(alone)
    return _alone[alone]
