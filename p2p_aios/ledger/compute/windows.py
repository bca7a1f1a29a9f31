"""How long a part of a batch may take. A single chat of a large model can need many minutes."""

from typing import Final

from p2p_aios.ledger.registry.committees import kept_epochs
from p2p_aios.params import Params
from p2p_aios.types.compute import SubmitJob
from p2p_aios.types.pretrained import PretrainedBase

LARGE_PARAMETERS: Final = 200_000_000
LARGE_TIMES: Final = 24
"""A base with more parameters may have so many times the chain's longest window."""
CHECK_S_MAX: Final = 3600
"""The most that a validator spends on a part. It is no rule of the chain."""


def is_large(base: PretrainedBase | None) -> bool:
    """Tell whether the parts of a model get more time."""
    return base is not None and base.parameters > LARGE_PARAMETERS


def longest_window(params: Params, version: int, base: PretrainedBase | None) -> int:
    """Count the blocks that a part may give its worker. version: of `compute`."""
    return params.window_blocks_max * (LARGE_TIMES if version >= 5 and is_large(base) else 1)


def added_blocks(params: Params, order: SubmitJob) -> int:
    """Count the blocks that a part has got for the size of its model. Its check gets them too."""
    return max(0, order.window_blocks - params.window_blocks_max)


def panel_blocks(params: Params) -> int:
    """Count the blocks after its epoch in which a committee can still report."""
    return (kept_epochs(params) - 1) * params.epoch_blocks
