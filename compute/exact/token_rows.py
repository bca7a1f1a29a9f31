"""Texts as rows of a shard. So the panel needs no tokenizer.

A row has a cell for each token, and then zeros. As an integer, a cell is the token + 1, plus these
flags. A float32 holds it exactly.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

import numpy as np
import numpy.typing as npt

from compute.exact.quantize import ONE, Float32s, Int32s, Int64s, quantize

ANSWER: Final = 1 << 20
"""The token counts for the loss of a chat."""
CUT: Final = 1 << 21
"""The text went on after this token."""


@dataclass(frozen=True, slots=True)
class TokenRow:
    tokens: Int64s
    """At least one."""
    answers: Int64s
    """The places of the tokens that count for the loss. None of them is 0."""


def write_token_row(
    row: Float32s, tokens: Sequence[int], answers: Sequence[int], cut: bool
) -> None:
    """row: zeros, and no fewer than the tokens."""
    cells = np.array(tokens, np.int64) + 1
    cells[list(answers)] += ANSWER
    cells[-1:] += CUT * cut
    row[: len(cells)] = cells / ONE


def read_token_row(cells: Int32s, vocabulary: int) -> TokenRow:
    """Any cells give a text, so that no owner of test rows can make a round fail."""
    length = int(np.argmax(cells == 0)) if not cells.all() else len(cells)
    own = cells[:length].astype(np.int64) if length else np.ones(1, np.int64)
    return TokenRow((own % ANSWER - 1) % vocabulary, np.flatnonzero(own[1:] & ANSWER) + 1)


def have_flag(x: Float32s, flag: int) -> npt.NDArray[np.bool_]:
    """Which rows have it."""
    return np.asarray((quantize(x) & flag).any(axis=1))
