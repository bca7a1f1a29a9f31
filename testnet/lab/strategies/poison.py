"""Attacks on the model that each hostile identity makes from its own rows."""

import numpy as np

from compute.exact.quantize import Int32s, saturate
from compute.models.local_data import LocalData
from testnet.lab.strategies.view import AttackerView


def flip_sign(view: AttackerView) -> Int32s:
    """Train honestly, and send the update backwards.

    Source: Karimireddy et al., arXiv:2006.09365, section 6 ("bit flipping").
    """
    return saturate(-view.train(view.data).astype(np.int64))


def flip_labels(view: AttackerView) -> Int32s:
    """Train with the label C - 1 - y for y, where C is the number of classes.

    Source: Karimireddy et al., arXiv:2006.09365, section 6 ("label flipping").
    """
    last = int(view.test.y.max())
    return view.train(LocalData(view.data.x, last - view.data.y))
