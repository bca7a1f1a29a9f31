"""The metrics of an app's two phases under the disclosure rules, the same in all versions."""

from collections.abc import Sequence
from typing import Final

from compute.flower.metrics import MetricMeans, average_metrics
from compute.studies.result import ResultTable, list_names
from compute.studies.rules import DisclosureRules
from p2p_aios.errors import Invalid

PHASES: Final = ("evaluate", "train")


def read_totals(total: Sequence[int]) -> tuple[MetricMeans, MetricMeans]:
    return average_metrics(total[: len(total) // 2]), average_metrics(total[len(total) // 2 :])


def is_enough(phase: MetricMeans, rules: DisclosureRules) -> bool:
    return phase.weight >= rules.cohort_min and phase.sites >= rules.sites_min


def require_enough(phase: MetricMeans, rules: DisclosureRules) -> None:
    if not is_enough(phase, rules):
        why = f"the sites demand that the app trains on at least {rules.cohort_min} examples"
        if rules.sites_min > 1:
            why += f", at {rules.sites_min} sites or more"
        why += "; it must report its rows as its number of examples, and not 1 or its batches"
        raise Invalid("cohort_too_small", why)


def show_phase(
    name: str, phase: MetricMeans, rules: DisclosureRules
) -> tuple[list[tuple[str, float | None]], list[str]]:
    """Take the means that the submitter may see, and the warnings for the others."""
    if phase.means is None:
        return [], [f"Metrics of {name} are left out where the sites' names differ."]
    if is_enough(phase, rules):
        return [*phase.means.items()], []
    hidden = f"Metrics of {name} are hidden where too few examples gave them."
    return [], [hidden] if phase.sites else []


def explain_gaps(metrics: ResultTable) -> list[str]:
    empty = {str(row["metric"]) for row in metrics.records() if row["value"] is None}
    warning = f"{list_names(empty)}: no mean where a value was NaN, or beyond ±1.8e19."
    return [warning] if empty else []


def explain_ignored(option: str) -> str:
    why = "no server evaluates" if option == "evaluate_fn" else "metrics are weighted means"
    why = "all sites take part in every round" if option.startswith("fraction") else why
    return f"The strategy's {option} has no effect: {why}."
