"""Gradients of all workers at a time, in few and large matrix products."""

from typing import Final

import numpy as np

from compute.exact.layout import Layer, split_layers
from compute.exact.quantize import Float32s, Int64s
from compute.models.dense import backpropagate
from p2p_aios.types.model import count_parameters
from testnet.lab.bucketing.setting import BATCH, MODEL

Layers = list[Layer[np.float32]]
PARAMETERS: Final = count_parameters(MODEL)


def gradients_of(layers: Layers, x: Float32s, y: Int64s) -> Float32s:
    """The gradient of each worker's mean loss: (workers, PARAMETERS).

    x: (workers · BATCH, columns), the rows of each worker side by side; y: (workers · BATCH,).
    """
    workers = len(y) // BATCH
    inputs, signals = backpropagate(MODEL, layers, x, y)
    found = np.empty((workers, PARAMETERS), np.float32)
    places = [split_layers(MODEL, row) for row in found]
    for index, (taken, signal) in enumerate(zip(inputs, signals, strict=True)):
        # The loss was the mean over the rows of all workers.
        signal *= np.float32(workers)
        for place, rows, d_rows in zip(
            places, np.split(taken, workers), np.split(signal, workers), strict=True
        ):
            weights, bias = place[index]
            np.matmul(d_rows.T, rows, out=weights)
            d_rows.sum(axis=0, out=bias)
    return found
