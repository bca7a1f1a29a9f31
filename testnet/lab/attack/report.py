"""The grid with the rules of ByzFL, as a page in Markdown."""

from collections.abc import Sequence
from datetime import date
from typing import Any, Final

from testnet.lab.attack.byzfl import PACKAGES
from testnet.lab.attack.byzfl import RULES as PEER_RULES
from testnet.lab.attack.grid import accuracy_grid
from testnet.lab.findings import markdown_of

_PAGE: Final = """\
# Learning with hostile contributors: beside ByzFL

`aios attack` has written this page on {day}.

## What was done

[ByzFL](https://arxiv.org/abs/2505.24802) is a library of rules that combine updates although some
contributors are hostile. Here, its rules and ours train the same model with the same contributors.

There are 10 honest contributors and 1 to 4 hostile ones. They learn the handwritten digits of
scikit-learn in {rounds} rounds. A share γ of the rows is divided at random, the rest by digit. So
with γ = 1 all contributors have similar rows, and with γ = 0 most have only one or two digits.

Each cell shows the accuracy on rows that nobody has used, in percent, under the worst of five
attacks: sign flip, label flip, ALIE, IPM and mimic. ALIE and IPM try the rule before they choose
their update. {runs}

## Results

{table}

{summary}

`default` is what learning tasks use if they name no other rule. It need not know the number of
hostile contributors, and the rules of ByzFL know it. But it leaves out updates that harm the model
on the test rows of the task. The rules of ByzFL see only the updates.{without_rows}

## Differences from the experiments of ByzFL

- Contributors send what they have changed in two passes over their rows. They limit its length and
  add noise to protect their rows. In ByzFL's experiments, they send gradients with momentum.
- Before each rule of ByzFL, the updates go through two of its preparations, ARC and NNM.
- The rules of ByzFL have their default settings. So its centered clipping shortens no update here.
- There is no chain. On a chain, attackers cannot see the updates of others in time.

## Repeat it

```
aios attack --grid byzfl --peer {options} --report grid.md
```

This installs {packages} into an environment of its own. An interrupted run continues where it
stopped.
"""
_WITHOUT_ROWS: Final = """
`centered-clipping` is the same rule as `default`, but without the test rows."""


def write_report(
    cells: Sequence[dict[str, Any]], rules: Sequence[str], rounds: int, seeds: int
) -> str:
    """The whole page. cells: those of `lowest_cells`."""
    options = [f"--rule {rule}" for rule in rules if rule not in PEER_RULES]
    options += [f"--rounds {rounds}", f"--seeds {seeds}"]
    shares = {cell["gamma"] for cell in cells}
    if len(shares) == 1:
        options.append(f"--spread gamma:{shares.pop():g}")
    is_shown = "centered-clipping" in rules
    return _PAGE.format(
        without_rows=_WITHOUT_ROWS if is_shown else "",
        day=date.today().isoformat(),
        rounds=rounds,
        runs="There was one run." if seeds == 1 else f"The figures are means of {seeds} runs.",
        table=markdown_of(accuracy_grid(cells, rules)),
        summary=_summary(cells),
        options=" ".join(options),
        packages=PACKAGES[0],
    )


def _summary(cells: Sequence[dict[str, Any]]) -> str:
    ours, theirs = (
        _best([cell for cell in cells if (cell["rule"] in PEER_RULES) == is_peer])
        for is_peer in (False, True)
    )
    return f"The best rule of AIOS keeps {ours} in its worst cell, and that of ByzFL {theirs}."


def _best(cells: Sequence[dict[str, Any]]) -> str:
    """The highest accuracy that a rule has in its worst cell."""
    worst: dict[str, float] = {}
    for cell in cells:
        worst[cell["rule"]] = min(cell["accuracy"], worst.get(cell["rule"], 1.0))
    best = max(worst, key=worst.__getitem__)
    return f"{100 * worst[best]:.1f} % (`{best}`)"
