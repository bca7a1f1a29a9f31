"""Makes the batch workers of this process lie."""

import math
import random
from collections.abc import Sequence
from contextlib import AbstractContextManager
from functools import partial
from unittest.mock import patch

from compute.batch.encryption import PartCipher
from compute.batch.parts import PartCodec, RowResult
from compute.contributor.pool.process import WorkPool
from p2p_aios.storage.objects.part_keys import PartKey
from p2p_aios.types.engines import EnginePart


def faking_rows(
    share: float, only: WorkPool | None = None, containing: bytes = b""
) -> AbstractContextManager[object]:
    """Give this share of each part, rounded up, the result of another row, which looks right.

    only: that of the one worker who lies. By default, all do.
    containing: count only the rows that have these bytes in their JSON.
    """
    honest = WorkPool.answer

    def answer(
        pool: WorkPool, part: EnginePart, inputs: Sequence[bytes], key: PartKey | None = None
    ) -> bytes:
        codec = PartCodec(part) if key is None else PartCipher(part, key)
        true = codec.decode_results(honest(pool, part, inputs, key))
        rows = (
            codec.decode_rows(inputs[0])
            if isinstance(codec, PartCodec)
            else codec.open(inputs).rows
        )
        places = [place for place, row in enumerate(rows) if containing in row]
        told, fakes = list(true), [*dict.fromkeys(true), RowResult(b"fake")]
        for row in random.Random(inputs[0]).sample(places, math.ceil(share * len(places))):
            told[row] = next(fake for fake in fakes if fake != true[row])
        return codec.encode_results(told)

    if only is not None:
        return patch.object(only, "answer", partial(answer, only))
    return patch.object(WorkPool, "answer", answer)
