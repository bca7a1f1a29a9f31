"""Writes the figures of `aios bench learning` as a page in Markdown."""

from collections.abc import Iterator, Mapping, Sequence
from datetime import date
from typing import Any, Final

from compute.export import markup
from testnet.lab.bench.peers.lesson import BATCH, CLASSES, COLUMNS, HIDDEN

PROGRAMS: Final = {
    "": "AIOS, clients together",
    "one_call_each_": "AIOS, one call each",
    "flower_": "Flower",
    "pfl_": "pfl",
}
"""Prefix of the figures of each program, and its name."""
BAR_CHARACTERS: Final = 40
_PAGE: Final = """\
# How fast AIOS learns

`aios bench learning` has written this page on {day}, on {cpu} with {cores} cores. The load
average of the machine was {load}.

## What was done

Each client has 64 images of handwritten digits. In each round, it trains the same neural network
with one pass over them, in steps of {batch} images. The network has layers of {columns}, {hidden}
and {classes} units. Then all updates are combined into the next model, and this one is scored.

- **AIOS, clients together**: a simulation. Two processes of a Ray cluster train half of the
  clients each. Clients of a process learn together, in stacks of matrices.
- **AIOS, one call each**: each client is a call of its own. It does all that the program of a
  contributor does for its owner: it looks for traps in the model, and limits what a single image
  can change.
- **Flower** 1.41: its simulation, with the same two processes and a call for each client.
- **pfl** 0.6: one process, which trains one client after the other.

Both ways of AIOS combine and score the models in exact integers, as validators do. The others use
floating-point numbers. The training of Flower and pfl is the same short program for numpy.

## Speed

Rounds per second:

{speed}

The programs run one after the other, so others on the machine do not slow them all down equally.
Processor time hardly depends on this. It contains all processes of a program, in milliseconds for
each round:

{effort}

## Accuracy

After the same number of rounds, in percent of the test images:

{accuracy}

## Memory

The largest memory of all processes together, in MB:

{memory}

## What is not measured

On a real network, the time of a round has other reasons: its six steps need at least one block
each, and so three seconds. `aios testnet demo` shows this time.

## Repeat it

```
aios bench learning --report learning.md
```
"""


def write_page(
    figures: Mapping[str, float], peers: Mapping[str, float], machine: Mapping[str, Any]
) -> str:
    """The whole page. figures and peers: as from `learning.measure`."""
    found = {**figures, **peers}
    return _PAGE.format(
        day=date.today().isoformat(),
        cpu=machine["cpu"],
        cores=machine["cores"],
        load=round(machine["load_1min"]),
        batch=BATCH,
        columns=COLUMNS,
        hidden=HIDDEN,
        classes=CLASSES,
        speed=_bars(found, "rounds_per_s", 1),
        effort=_bars(found, "cpu_ms_per_round", 0),
        accuracy=_table(found, "accuracy", 100, 1),
        memory=_bars(found, "memory_mb", 0),
    )


def _bars(found: Mapping[str, float], figure: str, digits: int) -> str:
    """A bar for each program, for each number of clients."""
    parts = []
    for clients in _numbers_of_clients(found, figure):
        values = {
            name: found[f"{prefix}{figure}_at_{clients}"]
            for prefix, name in PROGRAMS.items()
            if f"{prefix}{figure}_at_{clients}" in found
        }
        unit = max(values.values()) / BAR_CHARACTERS
        lines = [
            f"{name:{max(map(len, PROGRAMS.values()))}} {value:9,.{digits}f} "
            f"{'█' * max(1, round(value / unit))}"
            for name, value in values.items()
        ]
        parts.append("\n".join([f"{clients} clients", *lines]))
    return "```\n" + "\n\n".join(parts) + "\n```"


def _table(found: Mapping[str, float], figure: str, scale: float, digits: int) -> str:
    numbers = _numbers_of_clients(found, figure)
    heads = ["", *(f"{clients} clients" for clients in numbers)]
    rows: list[Sequence[str]] = [heads]
    rows += [
        (name, *_cells(found, prefix + figure, numbers, scale, digits))
        for prefix, name in PROGRAMS.items()
    ]
    return markup.table(rows)


def _cells(
    found: Mapping[str, float], figure: str, numbers: Sequence[int], scale: float, digits: int
) -> Iterator[str]:
    for clients in numbers:
        value = found.get(f"{figure}_at_{clients}")
        yield "–" if value is None else f"{scale * value:.{digits}f}"


def _numbers_of_clients(found: Mapping[str, float], figure: str) -> list[int]:
    names = (key.rpartition("_at_") for key in found)
    return sorted({int(clients) for name, _, clients in names if name.endswith(figure)})
