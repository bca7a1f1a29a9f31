"""Copies the words of a file into panels, several times faster than numpy does."""

from functools import partial
from typing import Any

import numpy as np
import numpy.typing as npt

from compute.exact.compiling import compiled


def interleave(stream: npt.NDArray[np.uint32], words: npt.NDArray[np.uint32]) -> None:
    """Do `stream[:] = words`, for (panels, blocks, words, lanes)."""
    _copy(stream, np.broadcast_to(words, stream.shape))


@partial(compiled, _nrt=False)  # Without Numba's runtime, a process starts sooner.
def _copy(stream: Any, words: Any) -> None:
    for panel in range(stream.shape[0]):
        for block in range(stream.shape[1]):
            for word in range(stream.shape[2]):
                for lane in range(stream.shape[3]):
                    stream[panel, block, word, lane] = words[panel, block, word, lane]
