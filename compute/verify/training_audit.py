"""A validator's calculation of one part of a training, for `RepeatPart` and `CheckAccusation`."""

import time
from collections.abc import Sequence

from compute.batch.concealing import concealing
from compute.batch.encryption import open_disputed
from compute.fitting.confidential import read_opened, run_opened
from compute.fitting.parts import run_part
from compute.models.overtime import dropping_when
from p2p_aios.crypto.hashing import sha256
from p2p_aios.types.gateway import Answered
from p2p_aios.types.job_work import CheckAccusation, PartChecked, PartRepeated, RepeatPart


def repeat_part(asked: RepeatPart, inputs: Sequence[bytes]) -> Answered[PartRepeated]:
    """Calculate the part, or stop when its time is over. Raises as `run_part`."""
    part, deadline_s = asked.part, time.monotonic() + asked.time_s
    blobs = dict(zip(part.blobs, inputs, strict=True))
    before = None if part.state is None else blobs[part.state]
    with dropping_when(lambda: time.monotonic() >= deadline_s):
        after = run_part(part.work, part.number, before, blobs.__getitem__, asked.bases)
    return Answered(PartRepeated(after.is_last), (after.state,))


def check_state(asked: CheckAccusation, inputs: Sequence[bytes]) -> Answered[PartChecked]:
    """Repeat a disputed part of a confidential training. Raises as `run_opened`, and
    Invalid(`part_locked`) if the buyer's keys or inputs are unfit."""
    deadline_s = time.monotonic() + asked.time_s
    with concealing(), dropping_when(lambda: time.monotonic() >= deadline_s):
        opened, delivered = open_disputed(
            asked.part, asked.row, asked.keys, inputs[:-1], inputs[-1]
        )
        read_opened(opened)  # A later engine may encrypt its output otherwise.
        if delivered is None:
            return Answered(PartChecked(is_right=False))
        state = run_opened(opened, asked.bases)
    is_right = delivered.value == state
    return Answered(PartChecked(is_right), () if is_right else (sha256(state),))
