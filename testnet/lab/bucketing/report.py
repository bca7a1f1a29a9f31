"""Shows the results beside those of the paper: as a table, in JSON, or as a page in Markdown.

The paper's are mean accuracies of three runs with different seeds, in percent. They are calculated
from the curves that the authors published with their code. The paper shows them as figure 3.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import date
from pathlib import Path
from statistics import fmean
from typing import Any, Final

from rich.table import Table

from compute.export import markup
from testnet.lab.bench.machine import describe_machine
from testnet.lab.bucketing.attackers import ATTACKS
from testnet.lab.bucketing.results import Accuracies, all_runs, play_all
from testnet.lab.bucketing.setting import LEARNING_RATE, MODEL, RULES, Run
from testnet.lab.findings import Findings, OpenBar
from testnet.lab.resuming import home_file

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
PUBLISHED_SEEDS: Final = 3
_ROWS: Final = """
Krum  0 0    27.48  1.00 38.07 36.63 77.29
Krum  0 0.9   9.85  1.08 37.00  9.99 11.37
Krum  2 0    41.82 23.08 54.61 55.61 62.71
Krum  2 0.9  26.98 43.79 64.62 41.62 10.19
CM    0 0    37.59 33.53 68.73 49.79 75.30
CM    0 0.9  44.63 46.69 54.56 32.13  9.93
CM    2 0    51.10 52.42 79.32 65.35 89.01
CM    2 0.9  60.29 71.51 82.72 59.91 39.20
RFA   0 0    69.68 91.13 79.45 16.35 63.05
RFA   0 0.9  84.17 96.21 86.36 11.28 11.37
RFA   2 0    88.26 92.22 91.55 90.94 91.71
RFA   2 0.9  96.97 97.61 97.34 96.21 68.76
CClip 0 0    75.49 91.78 92.13 92.28 91.50
CClip 0 0.9  97.77 97.80 97.87 97.83 98.19
CClip 2 0    91.99 92.49 93.03 93.00 91.93
CClip 2 0.9  97.85 97.85 97.95 97.87 98.13
"""
"""Rule, bucket size, momentum, and the accuracy under each attack, in the order of ATTACKS."""
_TABLE: Final = {
    (rule, bucket != "0", momentum != "0"): dict(zip(ATTACKS, map(float, found), strict=True))
    for rule, bucket, momentum, *found in map(str.split, _ROWS.strip().splitlines())
}


def play_bucketing(mnist: Path, seeds: int, file: Path | None, open_bar: OpenBar) -> Findings:
    """Run the whole experiment. Raises as `play_all`."""
    chosen = range(1, seeds + 1)
    runs = all_runs(chosen)
    with open_bar(f"{len(runs)} runs of 600 steps") as report:
        found = play_all(runs, mnist, file or home_file("bucketing.jsonl"), report)
    machine, title = describe_machine(), "accuracy, %: AIOS/paper"
    table = Table(*HEADINGS, title=title, title_justify="left", box=None, pad_edge=False)
    for row in results_rows(found):
        table.add_row(*(cell.replace(" / ", "/") for cell in row))
    return Findings(
        {"results": results_json(found), "seeds": seeds, "machine": machine},
        remarks=[table, describe_best(found)],
        write_page=lambda: write_report(found, chosen, machine["cpu"]),
    )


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
    runs = "one run" if len(seeds) == 1 else f"the mean of {len(seeds)} runs"
    return _PAGE.format(
        day=date.today().isoformat(),
        machine=machine,
        runs=runs,
        published=PUBLISHED_SEEDS,
        table=markup.table([HEADINGS, *results_rows(accuracies)]),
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


def published_percent(run: Run) -> float | None:
    """None for what the paper does not contain."""
    row = _TABLE.get((run.rule, run.has_buckets, run.has_momentum))
    return None if row is None else row[run.attack]
