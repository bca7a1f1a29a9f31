"""Worker momentum: a contributor sends a running mean of its updates, and not only the latest one.

Source: Karimireddy, He, Jaggi, "Learning from history for Byzantine robust optimization", ICML
2021, algorithm 1 (arXiv:2012.10333). Hostile updates can hide in the noise of honest ones, and a
mean over rounds has less noise. Deviation: the first update is not scaled down.

A task chooses it, and the default is none. It helps if updates have much noise. On the digits, if
an update is a single step on one row and 4 of 14 contributors send ALIE, the accuracy after 200
rounds is 65 % with β = 0.9, and 14 % without (`tests/compute/contributor/test_momentum.py`).
But usual updates make several passes over all rows. They have little noise, and momentum only
delays the model.

It reveals nothing more about the data, because the earlier updates are public.
"""

import numpy as np

from compute.exact.quantize import Int32s
from p2p_aios.types.learning import MOMENTUM_ONE


def add_momentum(update: Int32s, earlier: Int32s | None, momentum: int) -> Int32s:
    """β m + (1 - β) ΔM, where m is what was sent in the round before; None if there was nothing.

    momentum: β in parts of MOMENTUM_ONE.
    """
    if earlier is None or not momentum:
        return update
    total = earlier.astype(np.int64) * momentum + update.astype(np.int64) * (
        MOMENTUM_ONE - momentum
    )
    return (total // MOMENTUM_ONE).astype(np.int32)
