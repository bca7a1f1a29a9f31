"""Runs the parts of `aios bench batch`, and puts the targets beside their figures."""

from collections.abc import Callable, Sequence
from importlib.util import find_spec
from pathlib import Path
from typing import Final

import trio

from p2p_aios.errors import Unavailable
from testnet.lab.bench import BatchBenchPart, Measured
from testnet.lab.bench.batch.scale import measure_scale
from testnet.lab.bench.batch.tables import measure_tables
from testnet.lab.bench.batch.texts import ENCODER, measure_texts

TARGETS: Final = {
    "cpu_ratio": 1.25,
    "price_ratio": 1.1,
    "table_buyer_cpu_ratio": 2.0,
    "table_confidential_cpu_ratio": 2.0,
    "table_local_cpu_ratio": 1.3,
    "table_bytes_ratio": 1.2,
    "table_memory_ratio": 1.2,
    "table_price_ratio": 1.1,
}
"""The highest value that each figure should have at the default sizes."""


def measure(
    data: Path = Path(),
    part: Sequence[str] = (),
    encoder: str = ENCODER,
    texts: int = 10_000,
    rows: int = 300_000,
    validators: int = 4,
    report: Callable[[str], None] = lambda _: None,
) -> Measured:
    """Run the named parts, or else those of jobs for which `data` has the folder."""
    measured = []
    if not part or BatchBenchPart.TEXTS in part:
        measured.append(measure_texts(data, encoder, texts, validators, report))
    if not part and not (data / "adult").is_dir():
        report("the part `tables` is left out, because --data has no folder adult")
    elif not part or BatchBenchPart.TABLES in part:
        measured.append(measure_tables(data, rows, report))
    if not part or BatchBenchPart.SCALE in part:
        measured.append(trio.run(measure_scale, validators, report))
    if BatchBenchPart.ONNX in part:
        measured.append(_measure_graphs(data, report))
    figures = {name: round(value, 4) for own, _ in measured for name, value in own.items()}
    peers = {name: round(value, 2) for _, other in measured for name, value in other.items()}
    return figures, peers | {f"target_{name}": TARGETS[name] for name in figures if name in TARGETS}


def _measure_graphs(data: Path, report: Callable[[str], None]) -> Measured:
    if not (find_spec("onnxruntime") and find_spec("sklearn")):
        raise Unavailable("peer_not_installed", "the part `onnx` needs the extra `bench`")
    from testnet.lab.bench.graphs.part import measure_graphs

    return measure_graphs(data / "onnx", report)
