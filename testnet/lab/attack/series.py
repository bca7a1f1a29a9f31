"""Series of trials: each attack against each rule, the grid of ByzFL, or attacks on a testnet."""

import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import asdict, dataclass
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import Final

import trio

from testnet.folder.layout import layout_at
from testnet.lab.attack import byzfl, grid
from testnet.lab.attack.beside import train_all
from testnet.lab.attack.live import attack_testnet
from testnet.lab.attack.report import write_report
from testnet.lab.attack.results import Results, run_trials
from testnet.lab.attack.tables import accuracy_map, cells_json, cells_of, income_map, live_table
from testnet.lab.attack.trial import ABSENT, HONEST, RULES, Trial
from testnet.lab.findings import Findings, OpenBar
from testnet.lab.resuming import home_file
from testnet.lab.strategies.catalogue import ATTACKS

TESTNET_ATTACKS: Final = ("sign-flip", "half-time")
"""Attacks on a testnet if the user names none. Each takes about a minute."""
TEXT_ATTACKS: Final = ("sign-flip", "label-flip", "stale-best")
"""The same for a fine-tuning. Each takes minutes."""


@dataclass(frozen=True, slots=True)
class Series:
    """What all trials of a series share. Here and in the functions, None means the default."""

    named_rules: list[str]
    rounds: int
    seeds: int | None
    file: Path | None
    """Keeps the results."""
    open_bar: OpenBar

    @property
    def rules(self) -> list[str]:
        return [*RULES] if self.named_rules == ["all"] else self.named_rules

    def run(self, trials: Sequence[Trial]) -> Results:
        file = self.file or home_file("attack.jsonl")
        with self.open_bar(f"{len(trials)} learning tasks") as report:
            return run_trials(trials, file, os.cpu_count() or 1, report)


def play_attacks(
    series: Series,
    named: Sequence[str] | None,
    honest: int | None,
    hostile: int | None,
    spread: str | None,
    texts: Mapping[str, str],
) -> Findings:
    """Play each attack against each rule. texts: of `name_texts`, or empty for the digits."""
    attacks, rules = list(named or (TEXT_ATTACKS if texts else ATTACKS)), series.rules
    honest, hostile = honest or (4 if texts else 8), hostile or (1 if texts else 2)
    spread = spread or "dirichlet:0.5"
    trials = [
        Trial(rule, attack, honest, hostile, spread, series.rounds, seed, **texts)
        for seed in range(series.seeds or 1)
        for attack in (ABSENT, HONEST, *attacks)
        for rule in rules
    ]
    cells = cells_of(series.run(trials))
    maps = [accuracy_map(cells, attacks, rules), income_map(cells, attacks, rules)]
    return Findings({"cells": cells_json(cells)}, maps)


def name_texts(**named: str) -> dict[str, str]:
    """Add `content` to the fields of a fine-tuning's `Trial`. Raises as `open_pretrained`."""
    from compute.pretrained.api import open_base
    from p2p_aios.tables.reader import read_table

    digest = sha256(open_base(named["base"]).base.id)
    for path in filter(None, (named["table"], named["test"])):
        digest.update(repr(read_table(Path(path)).to_pydict()).encode())
    return named | {"content": digest.hexdigest()}


def play_grid(series: Series, shares: Sequence[float] | None) -> Findings:
    rules, seeds = series.rules, series.seeds or grid.SEEDS
    trials = grid.grid_trials(rules, series.rounds, seeds, shares or grid.SHARES)
    worst = grid.worst_cells(series.run(trials))
    maps = [grid.accuracy_grid(worst, rules), grid.income_grid(worst, rules)]
    return Findings({"cells": worst}, maps)


def play_beside(series: Series, shares: Sequence[float] | None, home: Path) -> Findings:
    """Play the grid also with the rules of ByzFL, which is installed below `home`."""
    rules, seeds = [*series.rules, *byzfl.RULES], series.seeds or grid.SEEDS
    trials = grid.grid_trials(rules, series.rounds, seeds, shares or grid.SHARES)
    with series.open_bar(f"{len(trials)} models") as report:
        file = series.file or home / "attack-peer.jsonl"
        worst = grid.lowest_cells(train_all(trials, home / "peers" / "byzfl", file, report))
    page = partial(write_report, worst, rules, series.rounds, seeds)
    return Findings({"cells": worst}, [grid.accuracy_grid(worst, rules)], write_page=page)


def play_live(
    root: Path, named: Sequence[str] | None, hostile: int, rounds: int, tell: Callable[[str], None]
) -> Findings:
    results = [
        trio.run(attack_testnet, layout_at(root), attack, hostile, rounds, tell)
        for attack in named or TESTNET_ATTACKS
    ]
    attacks = [asdict(result) | {"income": result.income} for result in results]
    return Findings({"attacks": attacks}, remarks=[live_table(results)])
