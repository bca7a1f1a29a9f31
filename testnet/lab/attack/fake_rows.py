"""Makes the batch workers of this process lie."""

import math
import random
from collections.abc import Sequence
from contextlib import AbstractContextManager
from functools import partial
from unittest.mock import patch

from compute.batch.parts import PartCodec, RowResult
from compute.contributor.pool.process import WorkPool
from p2p_aios.types.engines import EnginePart


def faking_rows(share: float, only: WorkPool | None = None) -> AbstractContextManager[object]:
    """Give this share of each part, rounded up, the result of another row, which looks right.

    only: that of the one worker who lies. By default, all do.
    """
    honest = WorkPool.answer

    def answer(pool: WorkPool, part: EnginePart, inputs: Sequence[bytes]) -> bytes:
        true = PartCodec(part).decode_results(honest(pool, part, inputs))
        told, fakes = list(true), [*dict.fromkeys(true), RowResult(b"fake")]
        for row in random.Random(inputs[0]).sample(range(len(true)), math.ceil(share * len(true))):
            told[row] = next(fake for fake in fakes if fake != true[row])
        return PartCodec(part).encode_results(told)

    if only is not None:
        return patch.object(only, "answer", partial(answer, only))
    return patch.object(WorkPool, "answer", answer)
