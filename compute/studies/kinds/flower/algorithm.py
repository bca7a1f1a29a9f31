"""Federated averaging with the ClientApp of a Flower app, which each site has installed.

The submitter runs the ServerApp only until it starts its strategy. What that would send becomes the
settings, and the start weights travel as a file. In each turn, a site's app first evaluates the
weights of the last round, and then trains on them: the order in which Flower asks it.
"""

from collections.abc import Mapping
from typing import Any, Final

import numpy as np

from compute.flower.array_files import ArrayForm
from compute.studies.algorithm import LARGE_VECTOR_BYTES_MAX, Algorithm, Asking, StudyFacts
from compute.studies.kinds.flower.options import FlowerOptions
from compute.studies.kinds.flower.phases import explain_gaps, explain_ignored
from compute.studies.kinds.flower.plan import FlowerSettingsV3, needs, settle
from compute.studies.kinds.flower.training import AppTraining
from compute.studies.result import ResultTable, StudyResult, list_names
from compute.studies.rounds.optimizers import find_measured
from compute.studies.rounds.start import spell_parcel
from compute.studies.rounds.training import RoundPlan, RoundsOutcome, run_rounds
from compute.studies.rules import DisclosureRules
from p2p_aios.errors import Invalid
from p2p_aios.types.studies import StudyKind


def conduct(settings: FlowerSettingsV3, study: StudyFacts) -> Asking[StudyResult]:
    if not study.rules.allows_averaging:
        raise Invalid("flower_app_not_approved", "each site must give --allow-averaging")
    start = yield from spell_parcel(settings.parcel_bytes)
    outcome = yield from run_rounds(AppTraining(settings, study, start), hands_over_weights=True)
    forms = outcome.weights.forms
    tables = {"metrics": outcome.metrics, "arrays": _tabulate_arrays(forms)}
    if (absences := outcome.list_absences(study.sites)).rows:
        tables["absences"] = absences
    counts = _count_examples(outcome, len(study.sites))
    # Many apps count batches, so `examples` keeps the summary from speaking of rows.
    facts = {**counts, "examples": counts["rows"], "values": outcome.weights.values}
    warnings = [
        *settings.explain_skipped(),
        *map(_explain_option, settings.ignored),
        *_explain_measured(settings, forms),
        *outcome.warnings,
        *explain_gaps(tables["metrics"]),
    ]
    return StudyResult(tables, facts, warnings)


def discloses(settings: FlowerSettingsV3, _rules: DisclosureRules) -> str:
    return (
        f"The app runs with your rights, and reads its own data. In each of {settings.rounds} "
        "rounds, its weights and metrics leave under masks. The sites see their mean, with the "
        "names of the metrics and the total of examples. For each array, they also see sums that "
        "show its types, the order of magnitude of its values and changes, and whether some are "
        "infinite or too small to average. The submitter chooses the start weights and the config, "
        "and gets the mean metrics of every round, the weights of the last, and whether their loss "
        "is finite. A mean has no ε, can show single rows, and obeys no least cell size. "
        "Afterwards, your tables can never get a privacy budget."
    )


def _tabulate_arrays(forms: Mapping[str, ArrayForm]) -> ResultTable:
    rows = [(name, np.dtype(form.kind).name, str(form.shape)) for name, form in forms.items()]
    return ResultTable(("array", "type", "shape"), rows)


def _count_examples(outcome: RoundsOutcome, sites: int) -> Mapping[str, Any]:
    """Take the counts of one round only, so that no difference shows those of an absent site."""
    trained = outcome.turns[: outcome.rounds]
    return next((turn for turn in trained if len(turn.roster) == sites), trained[0]).verdict.notes


def _explain_option(option: str) -> str:
    if option != "evaluate_fn":
        return explain_ignored(option)
    return (
        "The strategy's evaluate_fn does not run in the rounds. `aios study flower` runs it on the "
        "final weights, if it waits for them."
    )


def _explain_measured(settings: FlowerSettingsV3, forms: Mapping[str, ArrayForm]) -> list[str]:
    if settings.optimizer == "{}" or not (measured := find_measured(forms)):
        return []
    return [
        f"Unlike in Flower, {list_names(measured)} got the plain mean, because the step of "
        f"{settings.strategy} can spoil a counter, and make a running variance negative."
    ]


ALGORITHM: Final[Algorithm[Any]] = Algorithm(
    StudyKind("flower", 4),
    FlowerSettingsV3,
    settle,
    needs,
    conduct,
    steps_max=1,
    discloses=discloses,
    vector_bytes_max=LARGE_VECTOR_BYTES_MAX,
    options=FlowerOptions,
    title="a Flower app that you have installed, with federated averaging",
    plan_rounds=lambda settings: RoundPlan(settings.rounds, settings.values),
)
