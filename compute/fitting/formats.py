"""The recipe of a training, and its state after a part, as canonical CBOR.

Workers lose their bond over a byte of a state. So whatever changes one, also in a learner, needs a
new `VERSION`. docs/reference/training-formats.md describes the fields.
"""

import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from enum import IntEnum
from typing import Annotated, Final

from compute.exact.quantize import ONE
from p2p_aios.codec import cbor, schema
from p2p_aios.codec.limits import Range, Size
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.types.learning import ModelMetrics, Score
from p2p_aios.types.model import DOCUMENT_BYTES_MAX, ModelSpec
from p2p_aios.types.trainings import STATE_BYTES_MAX
from p2p_aios.units import Cid, Hash

VERSION: Final = 1
STEPS_MAX: Final = 1 << 26
CURVE_POINTS_MAX: Final = 256
LOSS_MAX: Final = 1 << 16
"""A larger loss of a step is noted as this one."""
CHECKPOINT_BYTES_MAX: Final = STATE_BYTES_MAX - (1 << 16)
_VALUES_MAX: Final = (1 << 17) - 1
StepCount = Annotated[int, Range(0, STEPS_MAX)]
RowCount = Annotated[int, Range(0, 2**32)]
FixedLoss = Annotated[int, Range(0, 2**63 - 1)]
"""With 24 fractional bits."""


class LearnerKind(IntEnum):
    TREES = 1
    LINEAR = 2
    MLP = 3
    LORA = 4


class FailureCause(IntEnum):
    """Why a training has no model. It is a number, so that no wording enters a hash."""

    RECIPE = 1
    ROWS = 2
    STATE = 3
    TOO_LARGE = 4
    DIVERGED = 5

    def as_error(self) -> Invalid:
        if self is FailureCause.DIVERGED:
            return Invalid("training_diverged", "the training diverged; try a lower --rate")
        if self is FailureCause.TOO_LARGE:
            return Invalid("training_too_large", "a part or its state is beyond the limits")
        return Invalid("training_malformed", f"the training cannot use its {self.name.lower()}")


class TrainingFault(Exception):
    """What follows from the blobs alone, on every machine. It becomes the last state."""

    def __init__(self, cause: FailureCause) -> None:
        super().__init__(cause)
        self.cause = cause


@dataclass(frozen=True, slots=True)
class RowSplit:
    """The numbers of rows, which lie in this order."""

    train: RowCount
    validation: RowCount
    """They choose among the trials, and when to stop."""
    test: RowCount
    """They choose nothing, and give the scores that are reported."""

    @property
    def total(self) -> int:
        return self.train + self.validation + self.test


@dataclass(frozen=True, slots=True)
class HeldScores:
    """Of a model on the test rows."""

    score: Score
    metrics: ModelMetrics


@dataclass(frozen=True, slots=True)
class TrainingRecipe:
    version: Annotated[int, Range(VERSION, VERSION)]
    learner: LearnerKind
    settings: Annotated[bytes, Size(0, 1 << 19)]
    """In the learner's own format."""
    seed: Annotated[int, Range(0, 2**32 - 1)]
    steps: Annotated[int, Range(1, STEPS_MAX)]
    """At most so many."""
    part_steps: Annotated[int, Range(1, STEPS_MAX)]
    features: Cid
    """The document is not uploaded: no part needs the names of columns or classes."""
    data: Hash
    """See `hash_data`."""
    rows: RowSplit
    label_scale: Annotated[str, Size(1, 64)]
    """What 1 stands for in the labels of a regression, as a decimal number. Otherwise 1."""

    @property
    def parts(self) -> int:
        return -(-self.steps // self.part_steps)


@dataclass(frozen=True, slots=True)
class LossPoint:
    """The losses of neighbouring steps."""

    step: StepCount
    """The last of them, from 1."""
    count: Annotated[int, Range(1, STEPS_MAX)]
    total: FixedLoss

    @property
    def loss(self) -> float:
        return self.total / (self.count * ONE)


@dataclass(frozen=True, slots=True)
class FitResult:
    """The model at the end of a training."""

    spec: ModelSpec
    documents: Annotated[tuple[Annotated[bytes, Size(1, DOCUMENT_BYTES_MAX)], ...], Size(0, 1)]
    """The recipe of its family, if that has one."""
    parameters: Annotated[bytes, Size(0, STATE_BYTES_MAX)] = field(repr=False)
    """Little-endian int32, as the family takes them."""
    validation_loss: FixedLoss
    """The mean over the rows. The trial with the lowest is the best."""
    test: HeldScores
    baseline: HeldScores
    """Of the best constant for the other rows. For chats: of the base alone."""


@dataclass(frozen=True, slots=True)
class FitState:
    recipe: Cid
    steps: StepCount
    """So many are done."""
    curve: Annotated[tuple[LossPoint, ...], Size(0, CURVE_POINTS_MAX)]
    checkpoint: Annotated[bytes, Size(0, CHECKPOINT_BYTES_MAX)] = field(default=b"", repr=False)
    """What the learner needs to go on. The last state has none."""
    result: FitResult | None = None
    failure: FailureCause | None = None

    @property
    def is_last(self) -> bool:
        return self.result is not None or self.failure is not None

    @property
    def loss(self) -> float | None:
        """Of the latest steps."""
        return self.curve[-1].loss if self.curve else None


def hash_data(features: Cid, inputs: Sequence[Cid]) -> Hash:
    """Hash the prepared rows, and what their numbers mean."""
    return sha256(b"aios/training-data/v1" + features + b"".join(inputs))


def read_recipe(blob: bytes) -> TrainingRecipe:
    """Raises Invalid as `schema.decode`, and Unavailable(`training_too_new`)."""
    match cbor.decode(blob):
        case [int(version), *_] if version > VERSION:
            why = "this training needs a newer release of AIOS"
            raise Unavailable("training_too_new", why, Trait.UNFIT)
    recipe = schema.decode(TrainingRecipe, blob)
    if not re.fullmatch(r"[0-9]+(\.[0-9]+)?", recipe.label_scale):
        raise FailureCause.RECIPE.as_error()
    return recipe


def read_state(blob: bytes) -> FitState:
    """Raises Invalid as `schema.decode`."""
    return decode_bulky(FitState, blob)


def decode_bulky[T](kind: type[T], blob: bytes) -> T:
    """Decode a large blob of few values. Millions of empty arrays would need gigabytes.

    Raises Invalid as `schema.decode`.
    """
    cbor.require_few_values(blob, _VALUES_MAX)
    return schema.decode(kind, blob, STATE_BYTES_MAX)


def demand(condition: object, cause: FailureCause) -> None:
    """End the training with this cause, unless the condition holds."""
    if not condition:
        raise TrainingFault(cause)


@contextmanager
def blaming(cause: FailureCause) -> Iterator[None]:
    """End the training at any Invalid inside. Nothing there may depend on the machine."""
    try:
        yield
    except Invalid as fault:
        raise TrainingFault(cause) from fault
