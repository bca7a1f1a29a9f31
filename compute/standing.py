"""The calculation of standing work: the exact score of a random model on random rows.

It takes a few milliseconds, so it costs a worker nothing worth mentioning. It shows that the worker
is there, and that it calculates as all others do.
"""

import hashlib
from typing import Final

import numpy as np

from compute.exact.forward import TrailWatch
from compute.exact.quantize import FRACTION_BITS
from compute.exact.shard import Shard
from compute.models.evaluate import evaluate
from compute.models.initial import initial_parameters
from p2p_aios.types.learning import Score
from p2p_aios.types.model import Activation, ModelKind, ModelSpec, count_classes
from p2p_aios.units import Hash

MODEL: Final = ModelSpec(ModelKind.MLP, (64, 64, 10), Activation.RELU)
ROWS: Final = 512


def score_standing(seed: Hash, watch: TrailWatch | None = None) -> Score:
    """The output of standing work. It is the same on every machine."""
    return evaluate(MODEL, initial_parameters(MODEL, seed), random_rows(seed), watch)


def random_rows(seed: Hash) -> Shard:
    """Rows of features between 0 and 1, and labels, from SHAKE-256 of the seed.

    Features are read as little-endian words of 32 bits, of which the lowest 24 count. Then follows
    one byte for each label.
    """
    cells = ROWS * MODEL.layers[0]
    words = hashlib.shake_256(b"aios/standing/v1" + seed).digest(4 * cells + ROWS)
    features = np.frombuffer(words, "<u4", cells) & ((1 << FRACTION_BITS) - 1)
    labels = np.frombuffer(words, np.uint8, offset=4 * cells) % count_classes(MODEL)
    return Shard(features.astype(np.int32).reshape(ROWS, MODEL.layers[0]), labels.astype(np.int64))
