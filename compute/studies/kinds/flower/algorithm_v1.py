"""Version 1 of `flower`, for the studies and sites of release 0.13.0.

It averages one flat vector within 2^-24, and casts each mean to the type of its start array.
"""

from dataclasses import fields, replace
from typing import Final

import numpy as np

from compute.exact.quantize import Float64s
from compute.flower.hosted.records import NamedArrays, unpack_arrays
from compute.studies.algorithm import (
    Asking,
)
from compute.studies.averaging import JointWeights, LocalUpdate
from compute.studies.kinds.flower import algorithm_v2
from compute.studies.kinds.flower.calls import CallApp, name_arrays
from compute.studies.kinds.flower.options import FlowerOptions
from compute.studies.kinds.flower.settings import FlowerSettings, make_request
from compute.studies.rows import SiteRows
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import quoted
from p2p_aios.types.studies import StudyKind


class FlatArrays:
    def __init__(self, arrays: NamedArrays, sites: int, momentum: float) -> None:
        self.arrays, self._model = arrays, JointWeights(_flatten(arrays), sites, momentum)

    def run_round(self, call: CallApp) -> Asking[list[int]]:
        totals = yield from self._model.run_round(TrainApp(call.settings, call.number, call.arrays))
        self.arrays = _unflatten(self._model.weights, self.arrays)
        return totals.sums

    def explain(self) -> list[str]:
        return []


class TrainApp(CallApp):
    """The call as a `LocalStep`."""

    TAG = CallApp.TAG

    def train(self, rows: SiteRows, weights: Float64s, number: int) -> LocalUpdate:
        del number
        share, packed, sums = self.run(rows)
        new = _flatten(_match(unpack_arrays(packed), self.arrays)) if share else weights
        return LocalUpdate(new, float(share), sums)


def _settle(options: FlowerOptions) -> tuple[FlowerSettings, bytes]:
    request, start = make_request(options)
    if request.has_more_phases:  # Its result could not warn of that.
        why = f"the ServerApp has a second phase after {request.stopped_at}, which no study runs"
        raise Invalid("flower_unsupported", f"{why}; remove it")
    return FlowerSettings(*(getattr(request, it.name) for it in fields(FlowerSettings))), start


def _match(given: NamedArrays, start: NamedArrays) -> NamedArrays:
    given = name_arrays(given, start)
    for name, array in start.items():
        if len(given) != len(start) or name not in given or given[name].shape != array.shape:
            why = f"train must return the {len(start)} arrays that it gets, such as {quoted(name)}"
            raise Invalid("flower_reply_unfit", f"{why} with the shape {array.shape}")
    return {name: given[name] for name in start}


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


ALGORITHM: Final = replace(
    algorithm_v2.ALGORITHM,
    kind=StudyKind("flower", 1),
    settings=FlowerSettings,
    settle=_settle,
    conduct=lambda settings, study: algorithm_v2.run_rounds(settings, study, FlatArrays),
    steps_max=243,
    discloses=algorithm_v2.disclose_means,
)
