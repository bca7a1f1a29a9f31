"""Measure training in rounds, part by part. docs/reference/reports/images.md has the method."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory, mkdtemp
from typing import Final

from p2p_aios.errors import require
from testnet.lab.bench import FlowerPart, Measured
from testnet.lab.bench.environments import make_environment
from testnet.lab.bench.flower.costs import Load, measure_memory, measure_time, measure_traffic
from testnet.lab.bench.flower.deployment import PACKAGES
from testnet.lab.bench.flower.digits import measure_digits
from testnet.lab.bench.flower.endurance import measure_endurance


@dataclass(frozen=True, slots=True)
class FlowerSizes:
    traffic: tuple[Load, ...]
    time: Load
    memory: Load
    rounds: int
    """Of the part `endurance`."""
    kills: int


FULL: Final = FlowerSizes(
    traffic=(Load(4, 10**7, 3), Load(16, 10**7, 2)),
    time=Load(4, 25 * 10**6, 3),
    memory=Load(3, 300 * 10**6, 2),
    rounds=1000,
    kills=50,
)
SMALL: Final = FlowerSizes((Load(2, 10**6, 2),), Load(2, 10**6, 2), Load(2, 10**6, 2), 12, 2)


def measure(
    report: Callable[[str], None],
    part: Sequence[str] = (FlowerPart.DIGITS,),
    data: Path | None = None,
    environments: Path | None = None,
    small: bool = False,
) -> Measured:
    """data: for `digits` and `pooled`. environments: where Flower stays installed.

    Raises Unavailable: `peer_not_installed`, `peer_failed`; OSError; and as `load_mnist`.
    """
    figures: dict[str, float] = {}
    peers: dict[str, float] = {}
    with TemporaryDirectory(prefix="aios-bench-") as name:
        scratch, sizes = Path(name), SMALL if small else FULL
        for chosen in dict.fromkeys(map(FlowerPart, part)):
            if chosen is FlowerPart.POOLED:
                from testnet.lab.bench.flower.pooled import measure_pooled

                results = iter([measure_pooled(require(data, "it was given"), report)])
            else:
                home = (environments or scratch).absolute() / "flower-app"
                python = make_environment(home, PACKAGES)
                results = measure_app(chosen, python, scratch, sizes, data, report)
            for own, others in results:
                figures, peers = figures | own, peers | others
            report(f"{chosen}: done")
    return figures, peers


def measure_app(
    part: FlowerPart,
    python: Path,
    scratch: Path,
    sizes: FlowerSizes,
    data: Path | None,
    report: Callable[[str], None],
) -> Iterator[Measured]:
    """The parts that run a Flower app. python: has Flower."""

    def make_folder() -> Path:
        return Path(mkdtemp(dir=scratch))

    if part is FlowerPart.DIGITS:
        mnist = require(data, "it was given") / "mnist"
        yield measure_digits(python, make_folder(), mnist, report)
    elif part is FlowerPart.TRAFFIC:
        for load in sizes.traffic:
            yield measure_traffic(python, make_folder(), load)
    elif part is FlowerPart.TIME:
        yield measure_time(python, make_folder(), sizes.time)
    elif part is FlowerPart.MEMORY:
        yield measure_memory(python, make_folder(), sizes.memory)
    else:
        yield measure_endurance(python, make_folder(), sizes.rounds, sizes.kills, report), {}
