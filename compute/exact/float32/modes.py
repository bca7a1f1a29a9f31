"""Notices a thread whose processor has been told to deviate from IEEE 754's default arithmetic.

A library may switch on flush-to-zero or another rounding at any time, even by being loaded. The
modes belong to a thread, and hold for float32 and Python's floats alike.
"""

import sys
from typing import Final

from p2p_aios.errors import Unavailable

_NORMAL_MIN: Final = sys.float_info.min
_NEGLIGIBLE: Final = sys.float_info.epsilon / 8


def check_modes() -> None:
    """Test the calling thread, which is cheap enough to precede every kernel.

    Raises Unavailable(`arithmetic_differs`).
    """
    keeps_subnormals = _NORMAL_MIN * 0.5 * 2.0 == _NORMAL_MIN
    rounds_to_nearest = 1.0 + _NEGLIGIBLE == 1.0 - _NEGLIGIBLE
    if not (keeps_subnormals and rounds_to_nearest):
        mode = "another rounding mode" if keeps_subnormals else "flush-to-zero"
        raise Unavailable(
            "arithmetic_differs",
            f"a library in this process has switched the processor to {mode}, so results would "
            "differ from those of other machines; run the model in a process without that library",
        )
