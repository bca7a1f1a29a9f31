"""The kinds of job that a worker offers, and its capacity, for the command and the SDK."""

from collections.abc import Iterable
from typing import Final

from p2p_aios.errors import Invalid
from p2p_aios.types.compute import JobKind
from p2p_aios.types.pretrained import AllowedBases

USUAL_KINDS: Final = (JobKind.TRAIN, JobKind.EVALUATE, JobKind.AGGREGATE, JobKind.STANDING)
BATCH_OWNERS: Final = ("sentence-transformers/*", "HuggingFaceTB/*")
"""The models whose batches invited workers and testnets take, unless others are named."""
CAPACITY: Final = 2
BATCH_CAPACITY: Final = 3
"""One part is calculated, the next is fetched, and the last holds its place during its audit."""


def choose_kinds(
    named: Iterable[JobKind] | None,
    *,
    has_data: bool,
    is_site: bool,
    has_batches: bool,
    has_app: bool = False,
) -> tuple[JobKind, ...]:
    """Only `has_batches` adds BATCH. Whoever allows studies has not agreed to public updates.

    Raises Invalid(`kinds_malformed`).
    """
    if named is None:
        named = () if is_site else USUAL_KINDS if has_data else (JobKind.STANDING,)
    kinds = set(named) - {JobKind.BATCH}
    is_idle = not has_app and (is_site or not has_batches)
    if not has_data and (is_idle or JobKind.TRAIN in kinds):
        why = "name your data with --data; without it, a worker needs --allow-batch"
        raise Invalid("kinds_malformed", f"{why}, and can neither train nor be a site")
    return tuple(sorted(kinds | {JobKind.BATCH} if has_batches else kinds))


def check_tunable(kinds: Iterable[JobKind], bases: AllowedBases, device: str) -> None:
    """Only a worker that may be drawn for a fine-tuning needs PyTorch: heads and scores do not.

    Raises as `check_trainable` and `open_base`.
    """
    if JobKind.TRAIN not in kinds or not bases.names:
        return
    from compute.models.lora.family import check_trainable
    from compute.pretrained.bases import open_base

    if bases.owners or not all(open_base(name).takes_images for name in bases.models):
        check_trainable(device)
