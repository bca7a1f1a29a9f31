"""The front door of the benchmarks. It imports one only to run it: they use large libraries."""

from collections.abc import Callable, Mapping
from functools import partial
from importlib import import_module
from inspect import iscoroutinefunction, signature
from pathlib import Path
from typing import TYPE_CHECKING, Any

from testnet.lab.bench import (
    BatchBenchPart,
    FitPart,
    FlowerPart,
    ImagesPart,
    PrivatePart,
    StudyPart,
    TrainWork,
    TransformerPart,
    TreesPart,
)

if TYPE_CHECKING:
    from rich.table import Table


def run_bench(
    module: str, options: Mapping[str, Any], report: Callable[[str], None], page: Path | None
) -> tuple[dict[str, Any], "Table"]:
    """Run a benchmark. Returns its figures, peers and machine, and a table for people.

    report: is told the results so far. page: a file for what its function `write_page` makes.
    """
    import trio

    from testnet.lab.bench.machine import describe_machine
    from testnet.lab.bench.tables import attacks_table, figures_table, growth_table

    bench = import_module(f"{__package__}.{module}")
    takes = signature(bench.measure).parameters
    if "report" in takes:
        options = {**options, "report": report}
    measure = partial(bench.measure, **options)
    figures, peers = trio.run(measure) if iscoroutinefunction(measure) else measure()
    machine = describe_machine()
    if page is not None:
        page.write_text(bench.write_page(figures, peers, machine))
    if "largest" in takes:
        table = growth_table(figures)
    elif "attack" in takes:
        table = attacks_table(figures)
    else:
        table = figures_table(figures, peers)
    return {"figures": figures, "peers": peers, "machine": machine}, table
