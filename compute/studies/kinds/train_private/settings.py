"""What a submitter asks of a training with an ε, and the model from which it starts."""

from dataclasses import dataclass
from typing import Annotated, Final

import numpy as np

from compute.exact.quantize import ONE, Float64s
from compute.exact.tabular import TableGoal
from compute.features.api import decode_features, input_columns
from compute.features.document import FeaturesDocument, FeatureText, outputs_of
from compute.privacy.budget import MEANINGFUL_MAX, is_meaningful
from compute.privacy.study_noise import StudyPrivacy
from compute.studies.algorithm import Asking
from compute.studies.ring import SumLayout
from compute.studies.rows import RowNeeds, SiteRows, distinct_columns
from compute.studies.training.table import CLASSES_MAX
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.codec.limits import Range, Size
from p2p_aios.errors import Invalid
from p2p_aios.units import FIXED_ONE, Cid

INPUTS_MAX: Final = 2048
START_BYTES_MAX: Final = 1 << 20
NOISY_ROUNDS_MAX: Final = 180


@dataclass(frozen=True, slots=True)
class AttachedStart:
    features: Annotated[bytes, Size(1, START_BYTES_MAX)]
    weights: Annotated[bytes, Size(0, START_BYTES_MAX)]
    """int32, (outputs, 1 + inputs), with the bias first. Empty for a schema."""


@dataclass(frozen=True, slots=True)
class StartOutline:
    """Names the attachment. As a question, it puts it among the totals, where `conduct` and
    whoever repeats the study can read it. It reads no row."""

    TAG = "StartOutline"

    cid: Cid
    size: Annotated[int, Range(1, START_BYTES_MAX)]
    public_rows: Annotated[int, Range(0, 2**32)] = 0

    def __str__(self) -> str:
        origin = f"{self.public_rows:,} public rows" if self.public_rows else "a schema"
        return f"from {origin}, {format_cid(self.cid)}"

    @property
    def layout(self) -> SumLayout:
        return ((1, 8 * self.size + 8),)

    def measure(self, rows: SiteRows) -> list[int]:
        return [0 if rows.site else int.from_bytes(rows.attachment[: self.size])]


@dataclass(frozen=True, slots=True)
class PrivateSettings:
    label: FeatureText
    columns: Annotated[tuple[FeatureText, ...], Size(1, INPUTS_MAX)]
    privacy: StudyPrivacy
    start: StartOutline
    counts: bool
    """Whether a number is learned by Poisson regression."""
    rounds: Annotated[int, Range(1, NOISY_ROUNDS_MAX)]
    person: FeatureText | None
    seed: Annotated[int, Range(0, 2**32 - 1)]
    publishes: bool


def needs(settings: PrivateSettings) -> RowNeeds:
    guarantee = settings.privacy.guarantee
    if guarantee.epsilon < FIXED_ONE // 100 or not is_meaningful(guarantee):
        raise Invalid("budget_malformed", f"--epsilon must be from 0.01 to {MEANINGFUL_MAX}")
    names = distinct_columns(filter(None, (settings.label, *settings.columns, settings.person)))
    return RowNeeds(names, names, settled=names, privacy=settings.privacy)


def shape_of(features: FeaturesDocument, counts: bool) -> tuple[TableGoal, int]:
    """The goal and the outputs. Raises Invalid: `study_too_large`, `features_misfit`."""
    classes, _ = outputs_of(features)
    if classes > CLASSES_MAX or sum(c.width for c in input_columns(features)) > INPUTS_MAX:
        why = f"with --epsilon, a model has at most {INPUTS_MAX} inputs and {CLASSES_MAX} classes"
        raise Invalid("study_too_large", why)
    if classes == 1:
        return TableGoal.POISSON if counts else TableGoal.REGRESSION, 1
    return (TableGoal.BINARY, 1) if classes == 2 else (TableGoal.MULTICLASS, classes)


def fetch_start(settings: PrivateSettings) -> Asking[tuple[FeaturesDocument, Float64s | None]]:
    """Raises Invalid(`study_malformed`), and as `decode_features` and `shape_of`."""
    (total,) = yield settings.start
    if cid_of(data := total.to_bytes(settings.start.size)) == settings.start.cid:
        start = schema.decode(AttachedStart, data, START_BYTES_MAX)
        features = decode_features(start.features)
        shape = shape_of(features, settings.counts)[1], 1 + features.width
        if features.column_names == [settings.label, *settings.columns]:
            weights = np.frombuffer(start.weights, "<i4") / ONE
            return features, weights.reshape(shape) if start.weights else None
    raise Invalid("study_malformed", "the attachment is not the one that the settings name")
