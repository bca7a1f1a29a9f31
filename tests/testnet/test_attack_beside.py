"""`aios attack --peer`: rules of ByzFL beside ours, in the same training."""

import json
import os
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from p2p_aios.cli.main import main
from p2p_aios.types.aggregation import DEFAULT_AGGREGATION
from testnet.lab.attack import beside, byzfl, grid
from testnet.lab.attack.beside import train_all
from testnet.lab.attack.play import play
from testnet.lab.attack.trial import Trial
from testnet.lab.attack.updates import Combine, combine_as_panel

PYTHON = os.environ.get("AIOS_BYZFL_PYTHON")
SMALL = Trial(honest=4, hostile=1, rounds=2, attack="mimic", spread="gamma:0.33")


async def test_the_model_is_the_same_as_on_a_chain() -> None:
    combine = partial(combine_as_panel, DEFAULT_AGGREGATION)
    assert beside.train(SMALL, combine) == (await play(SMALL)).accuracy


@pytest.fixture
def cheap(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> list[Trial]:
    """Nothing is installed and nothing is trained. Returns the trials that would be."""
    trained: list[Trial] = []

    def train(trial: Trial, _combine: Combine) -> float:
        trained.append(trial)
        return 0.9 - (trial.rule in byzfl.RULES) / 2 - trial.hostile / 100

    monkeypatch.setattr(beside, "train", train)
    monkeypatch.setattr(beside, "make_environment", lambda *_: "true")
    monkeypatch.setenv("AIOS_HOME", str(tmp_path))
    return trained


def test_the_report_compares_the_worst_cells(
    cheap: list[Trial], capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    page = tmp_path / "grid.md"
    command = ["attack", "--grid", "byzfl", "--rule", "default", "--peer", "--report", str(page)]
    assert main([*command, "--json"]) == 0
    cells = json.loads(capsys.readouterr().out)["cells"]
    assert len(cells) == 16 * (1 + len(byzfl.RULES))
    assert len(cheap) == len(cells) * len(grid.GRID_ATTACKS) * grid.SEEDS
    text = page.read_text()
    assert "keeps 86.0 % (`default`) in its worst cell, and that of ByzFL 36.0 %" in text
    assert "| γ 0, 4 hostile | 🟩 86.0 | 🟧 36.0 |" in text
    assert main(command) == 0
    assert "geometric" in capsys.readouterr().out
    assert len(cheap) == len(cells) * len(grid.GRID_ATTACKS) * grid.SEEDS, "all results were kept"


def test_a_part_of_the_grid(cheap: list[Trial], capsys: pytest.CaptureFixture[str]) -> None:
    command = ["attack", "--grid", "byzfl", "--rule", "default", "--peer", "--seeds", "1"]
    assert main([*command, "--spread", "gamma:0"]) == 0
    assert {trial.spread for trial in cheap} == {"gamma:0.0"}
    shown = capsys.readouterr().out
    assert "γ 0, 4 hostile" in shown
    assert "γ 1" not in shown


@pytest.mark.parametrize(
    "wrong",
    [
        ["--peer"],
        ["--grid", "byzfl", "--honest", "3"],
        ["--grid", "byzfl", "--attack", "lazy"],
        ["--grid", "byzfl", "--spread", "dirichlet:0.5"],
    ],
)
def test_options_that_do_not_fit_a_grid(
    wrong: list[str], cheap: list[Trial], capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["attack", *wrong]) != 0
    assert "--grid" in capsys.readouterr().err
    assert not cheap


@pytest.mark.slow
@pytest.mark.skipif(PYTHON is None, reason="AIOS_BYZFL_PYTHON names no environment with byzfl")
def test_byzfl_trains_a_model(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(beside, "make_environment", lambda *_: PYTHON)
    trials = [replace(SMALL, rule=rule, spread="gamma:1") for rule in byzfl.RULES]
    found = train_all(trials, tmp_path, None, lambda _: None)
    assert min(found.values()) > 0.5
