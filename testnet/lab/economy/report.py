"""Plays economies, and shows their results, also as a page in Markdown."""

from collections.abc import Mapping, Sequence
from datetime import date
from itertools import product
from statistics import fmean
from textwrap import fill
from typing import Final

from compute.export import markup
from testnet.lab.economy.figures import (
    Comparison,
    EconomyResults,
    compare,
    comparisons_json,
    harm_map,
    income_map,
    run_economies,
)
from testnet.lab.economy.prices import price_of_point, return_of_seats
from testnet.lab.economy.strategies import HONEST, STRATEGIES
from testnet.lab.economy.trial import EconomyTrial
from testnet.lab.findings import Findings, HeatMap, OpenBar

RATED_AMONG: Final = (1, 10, 100)
"""Numbers of workers for which the price of a reputation is measured."""
SEAT_DAYS: Final = (28, 112, 365, 1460)
STANDING_WORK: Final = (0.0, 0.05, 0.25, 1.0)
"""Shares of the pool for standing work."""
_PAGE: Final = """\
# Does any strategy earn more than honest work?

`{command}` has written this page on {day}.

## What was done

Each column is an economy with its own number of owners and its own price of a job. One of ten
owners follows the strategy of the row, and all others are honest. All owners have the same capital:
100 AIOS as bonds, and 100 AIOS to spend. Clients order two jobs in each epoch for each owner, and
learning tasks with eight seats. Each worker also gets the standing work of the chain. An economy
lasts {epochs} epochs.

The chain's own functions make each block, with fees, draws, bonds, audits, reputation and rewards.
Only signatures, network and models are missing. Validators are honest, and value updates as
`compute.valuation` does. Honest work costs its worker half of the payment.

An epoch has 10 blocks here, and 1,200 on the main network. So audits and rounds, which last some
blocks, take a larger part of an epoch.

{strategies}

## Income

{income}

{winners}

The chain draws who gets which work, so incomes differ by chance. The row "honest" shows what the
same owners earn with honest work, and its standard error. Their luck is part of every row of that
column. A strategy counts only if it leads both this row and 100 % by three standard errors.

## Harm

{harm}

## Concentration

The Gini coefficient is 0 if all owners get the same, and 1 if one gets everything. Here all are
honest.

{concentration}

## The price of a reputation

A reputation has 100 points. Somebody can raise that of a stranger by ordering jobs that the
stranger does well. The chain draws the workers, so the price grows with their number:

{prices}

A reputation falls if a panel refuses the stranger's own work, or if the stranger does not deliver a
job that another worker then delivers. An order lowers it by three points at most.

## Buying influence

Whoever orders work from oneself loses at least half of the surcharge. The other half comes back as
a reward, and one sixteenth of this reward counts as influence. A validator with influence earns
rewards for blocks. This table shows what comes back from blocks for each AIOS that the influence
has cost. More than 1 would be a profit. It is calculated, not executed block by block, and assumes
that the chain always draws the owner's workers.

What others earn for the chain's standing work makes bought influence worth less and less. The rows
show how much of the pool for this work they earn:

{seats}

{seats_verdict}

## Repeat it

```
{command}
```
"""


def play_economies(
    strategies: Sequence[str] | None,
    owners: Sequence[int],
    payments: Sequence[float],
    epochs: int,
    seeds: range,
    command: str,
    open_bar: OpenBar,
) -> Findings:
    """Compare the strategies, by default all, with honest work. command: for the page."""
    names = [HONEST.name, *(strategies or (each.name for each in STRATEGIES))]
    trials = [
        EconomyTrial(name, count, epochs, price, seed)
        for name, price, count, seed in product(names, payments, owners, seeds)
    ]
    with open_bar(f"{len(set(trials))} economies") as report:
        results = run_economies(trials, report)
    compared = compare(results)
    return Findings(
        {"comparisons": comparisons_json(compared)},
        [each for each in (income_map(compared), harm_map(compared)) if each.rows],
        ["", describe_winners(compared)],
        lambda: write_report(results, command),
    )


def write_report(results: EconomyResults, command: str) -> str:
    """The whole page. command: the one that has made the results."""
    found = compare(results)
    prices = [
        ("1 worker" if count == 1 else f"{count} workers", f"{price_of_point(count):.3f}")
        for count in RATED_AMONG
    ]
    returns = {part: [return_of_seats(days, part) for days in SEAT_DAYS] for part in STANDING_WORK}
    return _PAGE.format(
        command=command,
        day=date.today().isoformat(),
        epochs=next(iter(results)).epochs,
        strategies="\n".join(f"- **{each.name}**: {each.about}." for each in STRATEGIES),
        income=_markdown(income_map(found)),
        winners=fill(describe_winners(found), 100),
        harm=_markdown(harm_map(found)),
        concentration=_concentration(results),
        prices=markup.table([("workers", "AIOS for a point"), *prices]),
        seats=_seats(returns),
        seats_verdict=_seats_verdict(returns),
    )


def describe_winners(comparisons: Sequence[Comparison]) -> str:
    """Names the strategies that surely earn more than honest work."""
    winners = [each for each in comparisons if each.pays]
    if not winners:
        return "No strategy earns more than honest work."
    listed = "; ".join(
        f"{each.strategy} with {each.scene.title.replace(chr(10), ', ')} for a job "
        f"({100 * each.ratio:.0f} % ± {100 * each.error:.0f})"
        for each in winners
    )
    return f"These earn more than honest work: {listed}."


def _concentration(results: EconomyResults) -> str:
    honest = {trial: each for trial, each in results.items() if trial.strategy == HONEST.name}
    scenes = dict.fromkeys((trial.contributors, trial.payment) for trial in honest)
    rows = []
    for owners, payment in scenes:
        if owners == 1:
            continue
        group = [r for t, r in honest.items() if (t.contributors, t.payment) == (owners, payment)]
        rewards = fmean(each.reward_gini for each in group)
        influence = fmean(each.influence_gini for each in group)
        rows.append((str(owners), f"{payment:g}", f"{rewards:.2f}", f"{influence:.2f}"))
    return markup.table(
        [("owners", "AIOS for a job", "Gini of rewards", "Gini of influence"), *rows]
    )


def _seats(returns: Mapping[float, Sequence[float]]) -> str:
    heads = ("standing work of others", *(f"{days} days" for days in SEAT_DAYS))
    rows = [
        (f"{100 * part:.0f} %", *(f"{each:.2f}" for each in found))
        for part, found in returns.items()
    ]
    return markup.table([heads, *rows])


def _seats_verdict(returns: Mapping[float, Sequence[float]]) -> str:
    most = max(max(found) for found in returns.values())
    # Each era lasts four years and pays half as much as the one before.
    if 2 * most < 1:
        return fill(
            f"So it never pays: at most {100 * most:.0f} % of the cost comes back in four years, "
            "and blocks earn half as much in the next four.",
            100,
        )
    return "So it can pay as long as others do little standing work."


def _markdown(heat_map: HeatMap) -> str:
    heads = [column.replace("\n", ", ") for column in heat_map.columns]
    rows = [(name, *(tile.text for tile in tiles)) for name, tiles in heat_map.rows]
    return f"{heat_map.title[0].upper()}{heat_map.title[1:]}:\n\n" + markup.table(
        [("", *heads), *rows]
    )
