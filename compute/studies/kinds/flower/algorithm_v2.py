"""Version 2 of `flower`, for the studies and sites of release 0.14.0.

The start weights are the attachment, and each round takes two ordinary steps, in which every site
reads the whole update of every other.
"""

import base64
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any, Final, Protocol

from compute.flower.hosted.records import NamedArrays, pack_arrays, unpack_arrays
from compute.flower.metrics import MetricMeans
from compute.studies.algorithm import (
    LARGE_VECTOR_BYTES_MAX,
    Algorithm,
    Asking,
    StudyFacts,
)
from compute.studies.averaging import ROUND_STEPS
from compute.studies.kinds.flower.calls import CallApp
from compute.studies.kinds.flower.options import FlowerOptions
from compute.studies.kinds.flower.phases import (
    explain_gaps,
    explain_ignored,
    read_totals,
    require_enough,
    show_phase,
)
from compute.studies.kinds.flower.settings import (
    ROUNDS_MAX,
    FlowerRequest,
    FlowerSettings,
    make_request,
    needs,
)
from compute.studies.kinds.flower.strategy import JointArrays
from compute.studies.result import Figure, ResultTable, StudyResult
from compute.studies.rounds.start import spell_attachment
from compute.studies.rules import DisclosureRules
from p2p_aios.errors import Invalid
from p2p_aios.types.studies import StudyKind


class ArrayStrategy(Protocol):
    """How a version averages. See `JointArrays`."""

    arrays: NamedArrays

    def run_round(self, call: CallApp) -> Asking[list[int]]: ...

    def explain(self) -> list[str]: ...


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


def discloses(settings: FlowerSettings, rules: DisclosureRules) -> str:
    return (
        f"{disclose_means(settings, rules)} For each array, the sites also see sums that show its "
        "types, the order of magnitude of its values and changes, and whether some are infinite or "
        "too small to average."
    )


def disclose_means(settings: FlowerSettings, _rules: DisclosureRules) -> str:
    return (
        f"The app runs with your rights, and reads its own data. In each of {settings.rounds} "
        "rounds, its weights and metrics leave under masks. The sites see their mean, with the "
        "names of the metrics and the total of examples. The submitter chooses "
        "the start weights and the config. A mean has no ε, can show single rows, and obeys no "
        "least cell size. Afterwards, your tables can never get a privacy budget."
    )


def _tabulate(rounds: Mapping[tuple[int, str], MetricMeans], study: StudyFacts) -> ResultTable:
    rows: list[tuple[Figure, ...]] = []
    for (number, name), phase in rounds.items():
        means, warnings = show_phase(name, phase, study.rules)
        rows += ((number, name, *pair, round(phase.weight)) for pair in means)
        study.warnings.extend(warnings)
    return ResultTable(("round", "phase", "metric", "value", "examples"), rows)


ALGORITHM: Final[Algorithm[Any]] = Algorithm(
    StudyKind("flower", 2),
    FlowerRequest,
    make_request,
    needs,
    conduct,
    steps_max=3 + ROUND_STEPS * ROUNDS_MAX,
    discloses=discloses,
    vector_bytes_max=LARGE_VECTOR_BYTES_MAX,
    usual_steps=lambda settings: ROUND_STEPS * settings.rounds + 5,
    options=FlowerOptions,
    title="a Flower app that you have installed, with federated averaging",
)
