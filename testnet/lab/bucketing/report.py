"""Shows the results beside those of the paper: as a table, in JSON, or as a page in Markdown."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import date
from statistics import fmean
from typing import Any, Final

from testnet.lab.bucketing.attackers import ATTACKS
from testnet.lab.bucketing.paper import PUBLISHED_SEEDS, published_percent
from testnet.lab.bucketing.results import Accuracies
from testnet.lab.bucketing.setting import LEARNING_RATE, MODEL, RULES, Run

HEADINGS: Final = ("rule", "buckets", "momentum", *ATTACKS)
_PAGE: Final = """\
# Learning with hostile workers: bucketing

`aios bench bucketing` has written this page on {day}, on {machine}.

## What was done

Karimireddy, He and Jaggi published this experiment at ICLR 2022
([arXiv:2006.09365](https://arxiv.org/abs/2006.09365)). 25 workers learn the digits of MNIST
together, and 5 of them are hostile. Each honest worker has only one or two of the ten digits. In
each of 600 steps, every worker sends one gradient. An aggregation rule combines the 25 gradients.

The rules are the ones that AIOS uses for learning tasks. They calculate in exact integers.

The hostile workers use one of five attacks:

- **BF** (bit flipping): they send their gradient backwards.
- **LF** (label flipping): they train with wrong labels.
- **mimic**: all copy the same honest worker.
- **IPM** (inner product manipulation): they send a tenth of the honest mean, backwards.
- **ALIE** (a little is enough): they send the honest mean, moved a little.

## Results

Each cell shows the accuracy on the 10,000 test images after the last step, in percent. First comes
that of AIOS, then that of the paper. AIOS: {runs}. Paper: the mean of {published} runs.

{table}

CM is the median of each coordinate, RFA the geometric median, and CClip centered clipping. With
buckets, the rule gets the means of groups of two gradients. With momentum, honest workers send the
sum of their gradients, and older ones lose a tenth of their weight in each step.

The mean has no defence, and is not in the paper. These attacks hardly harm it, because most of them
were made against robust rules. A single worker that sends large values can spoil it: `aios attack`
shows this. So the rows of the mean show what this model can reach.

{best}

## Differences from the paper

- The model is a neural network with {hidden} hidden units, not a convolutional one. It reads images
  with 14 × 14 pixels, not 28 × 28. So it learns a little less well, also without attackers.
- The learning rate is {rate}, not 0.01. Size, activation and learning rate were chosen with seed
  0. The runs of this page have other seeds.
- Centered clipping starts at the median of each coordinate. Its radius is the median distance to
  the centre. In the paper, it starts at the last result, and the radius is fixed.
- Krum counts one neighbour more than in the paper.

## Repeat it

```
aios bench bucketing --mnist FOLDER --seeds {seeds} --report bucketing.md
```

The folder must contain the four files of MNIST. An interrupted run continues where it stopped.
"""


def results_rows(accuracies: Accuracies) -> Iterator[tuple[str, ...]]:
    """For each rule: its settings, and under each attack our accuracy and the paper's."""
    for first, found in _by_settings(accuracies):
        cells = []
        for attack, ours in found.items():
            published = published_percent(replace(first, attack=attack))
            cells.append(f"{ours:.1f}" if published is None else f"{ours:.1f} / {published:.1f}")
        settings = ("yes" if each else "no" for each in (first.has_buckets, first.has_momentum))
        yield (first.rule, *settings, *cells)


def results_json(accuracies: Accuracies) -> list[dict[str, Any]]:
    return [
        {
            "rule": first.rule,
            "has_buckets": first.has_buckets,
            "has_momentum": first.has_momentum,
            "percent": found,
            "published_percent": {
                attack: published_percent(replace(first, attack=attack)) for attack in found
            },
        }
        for first, found in _by_settings(accuracies)
    ]


def write_report(accuracies: Accuracies, seeds: Sequence[int], machine: str) -> str:
    """The whole page."""
    rows = [HEADINGS, ("---",) * len(HEADINGS), *results_rows(accuracies)]
    runs = "one run" if len(seeds) == 1 else f"the mean of {len(seeds)} runs"
    return _PAGE.format(
        day=date.today().isoformat(),
        machine=machine,
        runs=runs,
        published=PUBLISHED_SEEDS,
        table="\n".join(f"| {' | '.join(row)} |" for row in rows),
        best=describe_best(accuracies),
        hidden=MODEL.layers[1],
        rate=LEARNING_RATE,
        seeds=len(seeds),
    )


def describe_best(accuracies: Accuracies) -> str:
    """Names the settings of a robust rule whose worst accuracy is the highest."""
    robust = [row for row in _by_settings(accuracies) if row[0].rule != "Mean"]
    best, found = max(robust, key=lambda row: min(row[1].values()))
    buckets = "with" if best.has_buckets else "without"
    momentum = "with" if best.has_momentum else "without"
    each = ", ".join(f"{percent:.1f} % under {attack}" for attack, percent in found.items())
    return f"The best defence is {best.rule} {buckets} buckets and {momentum} momentum: {each}."


def _by_settings(accuracies: Accuracies) -> list[tuple[Run, dict[str, float]]]:
    """The first run with each settings, and the mean accuracy under each attack in percent."""
    groups: dict[Run, dict[str, list[float]]] = {}
    for run, accuracy in accuracies.items():
        settings = replace(run, attack="", seed=0)
        groups.setdefault(settings, {}).setdefault(run.attack, []).append(100 * accuracy)
    order = list(RULES)
    return [
        (settings, {attack: fmean(groups[settings][attack]) for attack in ATTACKS})
        for settings in sorted(
            groups, key=lambda run: (order.index(run.rule), run.has_buckets, run.has_momentum)
        )
    ]
