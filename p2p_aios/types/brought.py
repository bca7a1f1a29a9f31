"""Brought models: those of a buyer's own making, which travel with the job.

No operator has seen one. So workers and validators opt in to all of them, up to a size.
"""

from collections.abc import Iterable
from typing import Annotated, Final

from p2p_aios.codec.limits import Range
from p2p_aios.types.committee import is_quorum

BROUGHT_FORMATS: Final = ("onnx", "folder")
BROUGHT_MIB_MAX: Final = 1024
BroughtMib = Annotated[int, Range(0, BROUGHT_MIB_MAX)]
"""The size of a brought model, or the largest one that is accepted. 0: none."""


def count_brought_mib(format: str, blobs: Iterable[bytes]) -> int:
    """Measure the unencrypted blobs of a model, rounding up. 0 if it is not a brought one."""
    return max(1, -(-sum(map(len, blobs)) >> 20)) if format in BROUGHT_FORMATS else 0


def quorum_mib(accepted: Iterable[tuple[int, int]], total: int) -> int:
    """Find the largest size that more than 2/3 of the `total` weight accept.

    accepted: the size and the weight of each validator.
    """
    able = 0
    for mib, weight in sorted(accepted, reverse=True):
        if is_quorum(able := able + weight, total):
            return mib
    return 0
