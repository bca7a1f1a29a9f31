"""A part of a confidential training, in the form of a confidential part of a batch.

Its one row names the recipe and the part. Its model is the prepared rows, and after the first part
also the state before it. Its output is the next state.
"""

from dataclasses import dataclass
from typing import Annotated, Final

from compute.batch.encryption import OpenedPart
from compute.fitting.parts import run_part
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.codec.limits import Range, Size
from p2p_aios.errors import Invalid
from p2p_aios.types.job_work import TrainingPart
from p2p_aios.types.pretrained import AllowedBases
from p2p_aios.types.trainings import TRAINING_ENGINE, TRAINING_PARTS_MAX, PartNumber, TrainingWork

RECIPE_BYTES_MAX: Final = 1 << 20


@dataclass(frozen=True, slots=True)
class TrainingRow:
    recipe: Annotated[bytes, Size(1, RECIPE_BYTES_MAX)]
    parts: Annotated[int, Range(1, TRAINING_PARTS_MAX)]
    number: PartNumber


def read_opened(opened: OpenedPart) -> tuple[TrainingPart, TrainingRow]:
    """Read what a decrypted part asks for. Raises Invalid: `unknown_engine`, `part_malformed`."""
    spec = opened.part.spec
    if not TRAINING_ENGINE.covers(spec.engine):
        raise Invalid("unknown_engine", f"the engine {spec.engine.title} needs a newer AIOS")
    try:
        row: TrainingRow = schema.decode_as(TrainingRow, opened.rows[0], 2 * RECIPE_BYTES_MAX)
    except Invalid:
        raise _malformed() from None
    inputs = spec.blobs[:-1] if row.number else spec.blobs
    if len(opened.rows) != 1 or not inputs:
        raise _malformed()
    work = TrainingWork(cid_of(row.recipe), inputs, row.parts, spec.base)
    before = spec.blobs[-1] if row.number else None
    return TrainingPart(opened.part.batch, work, row.number, before), row


def run_opened(opened: OpenedPart, bases: AllowedBases | None) -> bytes:
    """Calculate the state after a decrypted part. Raises as `read_opened` and `run_part`."""
    part, row = read_opened(opened)
    blobs = dict(zip(opened.part.spec.blobs, opened.blobs, strict=True))
    blobs[part.work.recipe] = row.recipe
    before = None if part.state is None else blobs[part.state]
    return run_part(part.work, part.number, before, blobs.__getitem__, bases).state


def _malformed() -> Invalid:
    return Invalid("part_malformed", "this is no part of a training")
