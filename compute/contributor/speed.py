"""Measures how fast this machine evaluates models, for the worker's registration."""

import time
from typing import Final

import numpy as np

from compute.exact.shard import Shard
from compute.models.evaluate import evaluate
from compute.models.initial import initial_parameters
from p2p_aios.types.model import Activation, ModelKind, ModelSpec
from p2p_aios.types.workload import evaluation_work

MEASURE_S: Final = 0.3
_MODEL: Final = ModelSpec(ModelKind.MLP, (64, 64, 10), Activation.RELU)
_ROWS: Final = 2000


def measure_speed() -> int:
    """Millions of multiplications per second, rounded down to one digit.

    So small differences between two starts do not change the registration.
    """
    parameters = initial_parameters(_MODEL, b"speed")
    rows = Shard(np.zeros((_ROWS, _MODEL.layers[0]), np.int32), np.zeros(_ROWS, np.int64))
    evaluate(_MODEL, parameters, rows)  # prepares tables
    started_s, count = time.perf_counter(), 0
    while (passed_s := time.perf_counter() - started_s) < MEASURE_S:
        evaluate(_MODEL, parameters, rows)
        count += 1
    speed = int(count * evaluation_work(_MODEL, _ROWS) / passed_s / 1e6)
    digit: int = 10 ** (len(str(speed)) - 1)
    return int(speed // digit * digit)
