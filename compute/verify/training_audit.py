"""A validator's calculation of one part of a training: the gateway's answer to `RepeatPart`."""

import time
from collections.abc import Sequence

from compute.fitting.parts import run_part
from compute.models.overtime import dropping_when
from p2p_aios.types.gateway import Answered
from p2p_aios.types.job_work import PartRepeated, RepeatPart


def repeat_part(asked: RepeatPart, inputs: Sequence[bytes]) -> Answered[PartRepeated]:
    """Calculate the part, or stop when its time is over. Raises as `run_part`."""
    part, deadline_s = asked.part, time.monotonic() + asked.time_s
    blobs = dict(zip(part.blobs, inputs, strict=True))
    before = None if part.state is None else blobs[part.state]
    with dropping_when(lambda: time.monotonic() >= deadline_s):
        after = run_part(part.work, part.number, before, blobs.__getitem__, asked.bases)
    return Answered(PartRepeated(after.is_last), (after.state,))
