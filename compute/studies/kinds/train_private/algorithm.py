"""A linear model with differential privacy. The settings fix all steps and their noise."""

from dataclasses import dataclass, field
from typing import Final

import numpy as np

from compute.exact.tabular import LinearModel
from compute.studies.algorithm import Algorithm, Asking, Repeatability, StudyFacts, ask, together
from compute.studies.kinds.train_private.descent import (
    PERCENT,
    SCALING_STEPS,
    NoisyDescent,
    refine_scales,
)
from compute.studies.kinds.train_private.options import PrivateOptions
from compute.studies.kinds.train_private.reading import PrivateReader
from compute.studies.kinds.train_private.scores import ERROR_MAX, is_worse, score_noisily
from compute.studies.kinds.train_private.settings import (
    NOISY_ROUNDS_MAX,
    PrivateSettings,
    fetch_start,
    needs,
)
from compute.studies.kinds.train_private.start import make_private
from compute.studies.kinds.train_private.sums import NoisyRows, alone
from compute.studies.result import Figure, StudyResult
from compute.studies.ring import SumLayout
from compute.studies.rows import SiteRows
from compute.studies.training.comparison import keep_comparison
from compute.studies.training.doubts import doubt_fractions
from compute.studies.training.outcome import pack_outcome
from compute.studies.training.settings import TrainSettings
from compute.studies.training.table import FOLDS
from p2p_aios.errors import Invalid
from p2p_aios.types.privacy import DELTA_ONE
from p2p_aios.types.studies import StudyKind
from p2p_aios.units import FIXED_ONE

_CAVEATS: Final = (
    "ε is for one row, also with --person: somebody with k rows gets about k times the ε. It does "
    "not cover the schema or the public rows.",
    "The scores and the number of rows are noisy. The intervals include the noise, and a score "
    f"that it drowns is left out. A row's log loss counts up to {ERROR_MAX**2}, and its error up "
    f"to {ERROR_MAX} scales of the label, so a long tail makes the scores look too good.",
)
_FEW_ROWS: Final = (
    "The rows with a known label are few for this ε, so the sites add little but noise. Check the "
    "cohort, and that the sites spell the label as the schema or the public rows do."
)


def conduct(settings: PrivateSettings, study: StudyFacts) -> Asking[StudyResult]:
    if settings.publishes and not study.rules.allows_publishing:
        raise Invalid("model_disclosive", "not all sites allow that the model is published")
    features, public = yield from fetch_start(settings)
    rows = NoisyRows(PrivateReader(settings, features), len(study.sites))
    (counted,), noise = yield from rows.add(
        2 * PERCENT, 1, lambda _, labels: alone([np.ones_like(labels)]), is_signed=False
    )
    count = max(counted + noise, 2 * noise)  # Too small a count would make the steps too long.
    for _ in range(SCALING_STEPS if public is None else 0):
        yield from refine_scales(rows, count)
    constant, start, model = yield from NoisyDescent(rows, count).fit(public)
    held = NoisyRows(rows.reader, rows.sites, is_held=True)
    origin = "a constant" if public is None else "a fit on the public rows"
    reason = f"With an ε, only a linear model is fitted. It has started from {origin}."
    if (yield from is_worse(held, model, start)) or counted < 3 * noise:
        model, reason = start, f"Kept {origin}: the noisy steps did worse, or had too few rows."
    metrics, _ = yield from together(
        score_noisily(held, model, constant), ask(CompareAtHome(held.reader, model))
    )
    facts: dict[str, Figure] = {
        "rows": max(0, round(counted * FOLDS / (FOLDS - 1))),
        "rows_incomplete": None,
        "model": "linear",
        "reason": reason,
        "epsilon": settings.privacy.guarantee.epsilon / FIXED_ONE,
        "delta": settings.privacy.guarantee.delta / DELTA_ONE,
        "colluders": settings.privacy.colluders,
        "rounds": settings.rounds,
        "folds": 1,
    }
    warnings = [*_CAVEATS, _FEW_ROWS] if counted < 10 * noise else [*_CAVEATS]
    if study.version > 1:
        warnings += doubt_fractions(features.label, *features.features)
    documents = pack_outcome(rows.reader.features, model)
    return StudyResult({"metrics": metrics}, facts, warnings, documents)


@dataclass(frozen=True, slots=True)
class CompareAtHome:
    """A question without an answer: the site keeps its comparison."""

    TAG = "CompareAtHome"

    reader: PrivateReader = field(compare=False)
    model: LinearModel = field(compare=False)
    layout: SumLayout = ()

    def measure(self, rows: SiteRows) -> list[int]:
        reader, joints = self.reader, {0: self.model}
        own = TrainSettings(reader.settings.label, seed=reader.settings.seed)
        keep_comparison(rows, reader.features, reader, joints, own)
        return []


ALGORITHM: Final = Algorithm(
    StudyKind("train-private", 4),
    PrivateSettings,
    make_private,
    needs,
    conduct,
    steps_max=NOISY_ROUNDS_MAX + SCALING_STEPS + 6,
    discloses=lambda settings, _: f"Differential privacy holds, with {settings.privacy}.",
    usual_steps=lambda settings: settings.rounds + SCALING_STEPS + 8,
    options=PrivateOptions,
    title="a linear model, trained from noisy sums",
    repeats=Repeatability.ALWAYS,
    has_model=True,
)
