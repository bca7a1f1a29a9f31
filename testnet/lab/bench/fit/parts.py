"""Runs the parts of `aios bench fit`. Each is a module of this package with the part's name."""

from collections.abc import Callable, Sequence
from importlib import import_module
from pathlib import Path

from testnet.lab.bench import FitPart, Measured


def measure(
    data: Path,
    part: Sequence[str] = tuple(FitPart),
    small: bool = False,
    report: Callable[[str], None] = lambda _: None,
) -> Measured:
    """Returns (figures, peers). Only the part `local` needs PyTorch."""
    figures: dict[str, float] = {}
    peers: dict[str, float] = {}
    for name in part:
        module = import_module(f"{__package__}.{name}")
        ours, others = module.measure(data.absolute(), small, report)
        figures, peers = figures | ours, peers | others
    return figures, peers
