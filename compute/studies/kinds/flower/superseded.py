"""What is needed to verify the stored studies of earlier versions of `flower`.

Up to version 2, the start weights are the attachment, and each round takes two ordinary steps, in
which every site reads the whole update of every other.
"""

import base64
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Final, Protocol

import numpy as np

from compute.exact.quantize import Float64s
from compute.flower.hosted.records import NamedArrays, pack_arrays, unpack_arrays
from compute.flower.metrics import MetricMeans
from compute.studies.algorithm import (
    Asking,
    StudyFacts,
)
from compute.studies.averaging import JointWeights
from compute.studies.kinds.flower.algorithm import ALGORITHM
from compute.studies.kinds.flower.phases import (
    explain_gaps,
    explain_ignored,
    read_totals,
    require_enough,
    show_phase,
)
from compute.studies.kinds.flower.settings import (
    ROUNDS_MAX,
    CallApp,
    FlowerRequest,
    FlowerSettings,
)
from compute.studies.kinds.flower.strategy import JointArrays
from compute.studies.result import Figure, ResultTable, StudyResult
from compute.studies.rounds.start import spell_attachment
from compute.studies.rows import RowNeeds
from p2p_aios.errors import Invalid


class ArrayStrategy(Protocol):
    """How a version averages. See `JointArrays`."""

    arrays: NamedArrays

    def run_round(self, call: CallApp) -> Asking[list[int]]: ...

    def explain(self) -> list[str]: ...


class FlatArrays:
    """Version 1 averages one flat vector, and casts each mean to the type of its start array."""

    def __init__(self, arrays: NamedArrays, sites: int, momentum: float) -> None:
        self.arrays, self._model = arrays, JointWeights(_flatten(arrays), sites, momentum)

    def run_round(self, call: CallApp) -> Asking[list[int]]:
        totals = yield from self._model.run_round(call)
        self.arrays = _unflatten(self._model.weights, self.arrays)
        return totals.sums

    def explain(self) -> list[str]:
        return []


def conduct(settings: FlowerRequest, study: StudyFacts) -> Asking[StudyResult]:
    result = yield from run_rounds(settings, study, JointArrays)
    warnings = [*settings.explain_skipped(), *result.warnings]
    warnings += explain_gaps(result.tables["metrics"])
    # Many apps count batches, so this fact keeps the summary from speaking of rows.
    facts = {**result.facts, "examples": result.facts["rows"]}
    return replace(result, facts=facts, warnings=warnings)


def run_rounds(
    settings: FlowerSettings,
    study: StudyFacts,
    strategy: Callable[[NamedArrays, int, float], ArrayStrategy],
) -> Asking[StudyResult]:
    """Train and evaluate in all rounds. strategy: gets the start weights, sites and momentum."""
    if not study.rules.allows_averaging:
        raise Invalid("flower_app_not_approved", "each site must give --allow-averaging")
    arrays = unpack_arrays((yield from spell_attachment(settings.start_bytes)))
    model = strategy(arrays, len(study.sites), settings.momentum_ppm / 1e6)
    # Before any weights leave a site. The first round then finds its training done.
    _, first = read_totals((yield CallApp(settings, 1, arrays)))
    require_enough(first, study.rules)
    rounds: dict[tuple[int, str], MetricMeans] = {}
    for number in range(1, settings.rounds + 1):
        totals = yield from model.run_round(CallApp(settings, number, arrays))
        rounds[number - 1, "evaluate"], rounds[number, "train"] = read_totals(totals)
        require_enough(rounds[number, "train"], study.rules)
        arrays = model.arrays
    last = yield CallApp(settings, settings.rounds + 1, arrays)
    rounds[settings.rounds, "evaluate"], _ = read_totals(last)
    table, warnings = _tabulate(rounds, study), [*map(explain_ignored, settings.ignored)]
    facts = {"rows": round(first.weight), "empty_sites": len(study.sites) - first.sites}
    weights = base64.b64encode(pack_arrays(arrays)).decode()
    facts["values"] = sum(array.size for array in arrays.values())
    return StudyResult({"metrics": table}, facts, warnings + model.explain(), {"weights": weights})


def _tabulate(rounds: Mapping[tuple[int, str], MetricMeans], study: StudyFacts) -> ResultTable:
    rows: list[tuple[Figure, ...]] = []
    for (number, name), phase in rounds.items():
        means, warnings = show_phase(name, phase, study.rules)
        rows += ((number, name, *pair, round(phase.weight)) for pair in means)
        study.warnings.extend(warnings)
    return ResultTable(("round", "phase", "metric", "value", "examples"), rows)


def _flatten(arrays: NamedArrays) -> Float64s:
    return np.concatenate([[], *(array.ravel() for array in arrays.values())], dtype=np.float64)


def _unflatten(weights: Float64s, like: NamedArrays) -> NamedArrays:
    """Means of integers are rounded. No cast overflows, because machines differ in that."""
    arrays, ends = {}, np.cumsum([array.size for array in like.values()])
    for (name, old), part in zip(like.items(), np.split(weights, ends[:-1]), strict=True):
        if old.dtype.kind == "f":
            part = part.clip(np.finfo(old.dtype).min, np.finfo(old.dtype).max)
        else:
            limits = np.iinfo(np.uint8 if old.dtype == bool else old.dtype)
            part = np.rint(part).clip(limits.min, min(limits.max, 1 << 62))
        arrays[name] = part.astype(old.dtype).reshape(old.shape)
    return arrays


_SECOND: Final = replace(
    ALGORITHM,
    settings=FlowerRequest,
    needs=lambda settings: RowNeeds((), app=settings.app),
    conduct=conduct,
    steps_max=3 + 2 * ROUNDS_MAX,
    plan_rounds=None,
)
_FIRST: Final = replace(
    _SECOND,
    settings=FlowerSettings,
    conduct=lambda settings, study: run_rounds(settings, study, FlatArrays),
    steps_max=243,
)
VERSIONS: Final = {1: _FIRST, 2: _SECOND, 3: ALGORITHM}
