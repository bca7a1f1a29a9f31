"""Makes the batch workers of this process lie."""

import math
import random
from collections.abc import Sequence
from contextlib import AbstractContextManager
from functools import partial
from unittest.mock import patch

from compute.batch.parts import RowResult, decode_results, encode_results
from compute.contributor.batches.process import BatchProcess
from p2p_aios.types.batches import BatchArguments


def faking_rows(share: float, only: BatchProcess | None = None) -> AbstractContextManager[object]:
    """Give this share of each part, rounded up, the result of another row, which looks right.

    only: that of the one worker who lies. By default, all do.
    """
    honest = BatchProcess.answer

    def answer(process: BatchProcess, arguments: BatchArguments, inputs: Sequence[bytes]) -> bytes:
        true = decode_results(honest(process, arguments, inputs), arguments.rows)
        told, fakes = list(true), [*dict.fromkeys(true), RowResult(b"fake")]
        for row in random.Random(inputs[0]).sample(range(len(true)), math.ceil(share * len(true))):
            told[row] = next(fake for fake in fakes if fake != true[row])
        return encode_results(told)

    if only is not None:
        return patch.object(only, "answer", partial(answer, only))
    return patch.object(BatchProcess, "answer", answer)
