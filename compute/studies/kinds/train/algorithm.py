"""A model as from the pooled rows: the better of boosted trees and a penalised linear model."""

from dataclasses import dataclass, fields, replace
from typing import Final

from compute.studies.algorithm import Algorithm, Asking, Repeatability, StudyFacts, together
from compute.studies.census import CENSUS_STEPS_MAX
from compute.studies.kinds.train.options import TrainOptions
from compute.studies.result import Figure, ResultTable, StudyResult
from compute.studies.rules import DisclosureRules
from compute.studies.training import left_out, shortcuts
from compute.studies.training.boosting import fit_trees
from compute.studies.training.coefficients import list_coefficients
from compute.studies.training.comparison import compare_at_sites
from compute.studies.training.importances import find_importances
from compute.studies.training.linear import explain_excess, fit_linear, is_wide
from compute.studies.training.missing import count_missing
from compute.studies.training.outcome import pack_outcome
from compute.studies.training.preparing import prepare_table
from compute.studies.training.scores import score_held, table_outputs
from compute.studies.training.settings import TrainSettings, choose_checks, make_settings, needs
from compute.studies.training.summing import Summing, across_sites
from compute.studies.training.table import CodedTable, FittedModels, PooledTable
from p2p_aios.errors import Invalid
from p2p_aios.types.studies import STEPS_MAX, StudyKind

TITLES: Final = {"linear": "the linear model", "trees": "boosted trees"}
_NO_TREES: Final = (
    "their histograms show single rows to the other sites, and not all sites allow that "
    "(--allow-trees)"
)
_NOT_WIDE: Final = (
    "it has too many terms for the sites' limit, and not all sites allow that (--allow-wide-models)"
)


@dataclass(frozen=True, slots=True)
class TrainSettingsV2(TrainSettings):
    leaves_site_out: bool = False


def _settle(options: TrainOptions) -> TrainSettings:
    first = make_settings(options)
    if options.leave_site_out and first.trees.rounds > left_out.ROUNDS_MAX:
        why = f"with --leave-site-out, --rounds takes at most {left_out.ROUNDS_MAX}"
        raise Invalid("study_malformed", why)
    shared = {field.name: getattr(first, field.name) for field in fields(first)}
    return TrainSettingsV2(**shared, leaves_site_out=bool(options.leave_site_out))


def conduct(settings: TrainSettings, study: StudyFacts) -> Asking[StudyResult]:
    if settings.model == "trees" and not study.rules.allows_trees:
        raise Invalid("model_disclosive", f"trees cannot be fitted: {_NO_TREES}")
    if settings.publishes:
        study.require_publishing()
    left_out.require_consent(settings, study.rules)
    if settings.model == "linear":  # Consent to a model that is not fitted lifts no limit.
        study = replace(study, rules=replace(study.rules, allows_trees=False))
    prepared = yield from prepare_table(settings, study)
    learners, warnings = _choose_learners(settings, study, prepared.table)
    results = yield from together(*(across_sites(each, prepared) for each in learners.values()))
    fits: dict[str, FittedModels] = dict(zip(learners, results, strict=True))
    name = min(fits, key=lambda name: fits[name].loss)
    best = fits[name]
    scores, comparison, predictors, found = yield from together(
        score_held(prepared, table_outputs(prepared, best), study),
        compare_at_sites(prepared, best, settings, study),
        _describe_predictors(prepared, best, study),
        shortcuts.find_shortcuts(prepared, study),
    )
    # A loss is a score, and each curve begins at the baseline, so they are hidden with these.
    metrics = [*scores["metrics"].records()]
    losses = {own: fit.loss if metrics else None for own, fit in fits.items()}
    candidates = [(own, loss, int(own == name)) for own, loss in losses.items()]
    is_known = any(row["baseline"] for row in metrics if row["metric"] in ("log_loss", "rmse"))
    curves = [(own, *point) for own, fit in fits.items() for point in fit.curve if is_known]
    tables = {
        **scores,
        "candidates": ResultTable(("model", "held_back_loss", "is_kept"), candidates),
        "tuning": ResultTable(("model", "trees_or_penalty", "held_back_loss"), curves),
        **comparison,
        **predictors,
    }
    facts: dict[str, Figure] = {"model": name, "reason": _explain(name, losses)}
    facts |= {**prepared.facts, **best.facts} | ({} if metrics else {"held_rows": None})
    documents = pack_outcome(prepared.features, best.final)
    result = StudyResult(tables, facts, [*warnings, *best.warnings], documents).joined(found)
    if left_out.is_asked(settings):
        return result.joined((yield from left_out.score_left_out(prepared, best, study)))
    return result


def _describe_predictors(
    prepared: CodedTable, fitted: FittedModels, study: StudyFacts
) -> Asking[dict[str, ResultTable]]:
    if study.version == 1:
        return {}
    importances, missing = yield from together(
        across_sites(find_importances(prepared.features, fitted.final), prepared),
        across_sites(count_missing(prepared.features, study.rules.cell_min), prepared),
    )
    tables = {"importances": importances, "missing": missing}
    if coefficients := list_coefficients(prepared.features, fitted.final):
        tables["coefficients"] = coefficients
    return tables


def _choose_learners(
    settings: TrainSettings, study: StudyFacts, table: PooledTable
) -> tuple[dict[str, Summing[FittedModels]], list[str]]:
    """Those that are asked for and allowed, and why the others are skipped."""
    rules, learners, skipped = study.rules, {}, []
    if settings.model != "trees":
        if why := explain_excess(table):
            skipped.append(f"The linear model was skipped: {why}.")
        elif rules.allows_wide_models or not is_wide(table, rules):
            learners["linear"] = fit_linear(table)
        else:
            skipped.append(f"The linear model was skipped: {_NOT_WIDE}.")
    if settings.model != "linear":
        if rules.allows_trees:
            learners["trees"] = fit_trees(table, settings.trees)
        else:
            skipped.append(f"Trees were skipped: {_NO_TREES}.")
    if not learners:
        raise Invalid("model_disclosive", " ".join(["use fewer columns.", *skipped]))
    return learners, skipped


def _explain(name: str, losses: dict[str, float | None]) -> str:
    for other in losses.keys() - {name}:
        if losses[name] is None:
            return f"Kept {TITLES[name]}: {TITLES[other]} did no better on held-back rows."
        return (
            f"Kept {TITLES[name]}: the loss on held-back rows is {losses[name]:.4g}, "
            f"against {losses[other]:.4g} for {TITLES[other]}."
        )
    return f"Kept {TITLES[name]}: no other model was fitted."


def _discloses(settings: TrainSettings, rules: DisclosureRules) -> str:
    fit = _say_what_fit_discloses(settings, rules)
    return " ".join([fit, shortcuts.DISCLOSED, *left_out.say_disclosed(settings, rules)])


def _say_what_fit_discloses(settings: TrainSettings, rules: DisclosureRules) -> str:
    said = []
    if settings.model != "linear":
        said.append(
            "The exact histograms of trees show single rows, labels included, to the other sites."
            if rules.allows_trees
            else "No trees are grown: that needs --allow-trees."
        )
    if settings.model != "trees" and rules.allows_wide_models:
        said.append("The sums and weights of a wide linear model can show single rows.")
    if rules.allows_wide_models or (rules.allows_trees and settings.model != "linear"):
        said.append("The model may name more categories than --max-levels.")
    said.append(
        "Even without trees, a site that knows a person's other columns can often read the "
        "label from the totals. The model has no ε, and shows how your site differs if a "
        "column tells the sites apart."
    )
    return " ".join(said)


def _usual_steps(settings: TrainSettings) -> int:
    """The linear model shares its steps with the trees. All fits without a site share theirs."""
    fit = max(30, 0 if settings.model == "linear" else settings.trees.rounds)
    return 35 + fit * (2 if left_out.is_asked(settings) else 1)


def _own_consent(settings: TrainSettings) -> str:
    said = []
    if settings.model != "linear":
        said.append(
            "they also allow trees and wide models. Real sites must agree with --allow-trees and "
            "--allow-wide-models: exact histograms show single rows, labels included, to the other "
            "sites"
        )
    if left_out.is_asked(settings):
        said.append(left_out.OWN_CONSENT)
    return "; ".join(said)


ALGORITHM: Final[Algorithm[TrainSettings]] = Algorithm(
    StudyKind("train", 5),
    TrainSettingsV2,
    _settle,
    needs,
    conduct,
    steps_max=STEPS_MAX - 1 - CENSUS_STEPS_MAX,
    discloses=_discloses,
    usual_steps=_usual_steps,
    options=TrainOptions,
    checks=choose_checks,
    title="a model, trained from exact sums",
    repeats=Repeatability.ALWAYS,
    has_model=True,
    shows_own_sums=left_out.is_asked,
    own_consent=_own_consent,
)
