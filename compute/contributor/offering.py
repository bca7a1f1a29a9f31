"""The kinds of job that a worker offers, and its capacity, for the command and the SDK."""

from collections.abc import Iterable, Sequence
from typing import Final

from p2p_aios.types.compute import JobKind
from p2p_aios.types.pretrained import TABLES_ONLY, AllowedBases
from p2p_aios.types.protection import Protection
from p2p_aios.units import AIOS, FIXED_ONE, Amount

USUAL_KINDS: Final = (JobKind.TRAIN, JobKind.EVALUATE, JobKind.AGGREGATE, JobKind.STANDING)
BATCH_OWNERS: Final = ("sentence-transformers/*", "HuggingFaceTB/*")
"""The models whose batches invited workers and testnets take, unless others are named."""
CPUS_MAX: Final = 1024
CAPACITY_MAX: Final = 64
CAPACITY: Final = 2
BATCH_CAPACITY: Final = 3
"""One part is calculated, the next is fetched, and the last holds its place during its audit."""
COVERED_MIN: Final = AIOS
"""More than a part of a training usually pays. The bond must cover that for each further place."""
ANY_PRICE: Final = Amount(0)
"""As a lowest price: whatever covers the worker's fees."""
WARMING: Final = "warming up for jobs"
WARMED: Final = "the warm-up has ended"
"""A worker logs these two. Between them, a testnet that starts waits for it without a limit."""


def protection_text(least: Protection | None) -> str:
    if least is None or not least.clip:
        return "-" if least is None else "none"
    return f"clip {least.clip / FIXED_ONE:g}, noise {least.noise / FIXED_ONE:g}"


def batch_options(models: Sequence[str] | None) -> tuple[str, ...]:
    """The options with which the owner of a worker allows batches of these models."""
    return tuple(f"--allow-batch={name}" for name in models or (TABLES_ONLY,))


def check_tunable(kinds: Iterable[JobKind], bases: AllowedBases, device: str) -> None:
    """Only a worker that may be drawn for a fine-tuning needs PyTorch: heads and scores do not.

    Raises as `check_trainable` and `open_base`.
    """
    if JobKind.TRAIN not in kinds or not bases.names:
        return
    from compute.models.lora.family import check_trainable
    from compute.pretrained.api import open_base

    if bases.owners or not all(open_base(name).takes_images for name in bases.models):
        check_trainable(device)
