"""A linear head on a frozen encoder of images or texts, as from the pooled rows."""

from dataclasses import dataclass, fields
from functools import partial
from typing import Final

from compute.exact.tabular import LinearModel
from compute.studies.algorithm import Algorithm, Asking, Repeatability, StudyFacts, together
from compute.studies.census import CENSUS_STEPS_MAX
from compute.studies.frozen.encoders import with_head
from compute.studies.frozen.usable import on_embedded
from compute.studies.kinds.train_head.classes import with_class_warnings
from compute.studies.kinds.train_head.options import HeadOptions
from compute.studies.kinds.train_head.preparing import VALUES_MAX, embed_rows, prepare_embedded
from compute.studies.kinds.train_head.settings import HeadSettings, make_settings, needs
from compute.studies.result import ResultTable, StudyResult
from compute.studies.rules import DisclosureRules
from compute.studies.training import left_out, shortcuts
from compute.studies.training.linear import fit_linear
from compute.studies.training.outcome import pack_model
from compute.studies.training.scores import score_held, table_outputs
from compute.studies.training.settings import choose_checks
from compute.studies.training.summing import across_sites
from p2p_aios.errors import Invalid
from p2p_aios.types.studies import STEPS_MAX, StudyKind

_NOT_WIDE: Final = (
    "a head is a wide linear model, and not all sites allow that (--allow-wide-models)"
)


@dataclass(frozen=True, slots=True)
class HeadSettingsV2(HeadSettings):
    leaves_site_out: bool = False


def _settle(options: HeadOptions) -> HeadSettings:
    first = make_settings(options)
    shared = {field.name: getattr(first, field.name) for field in fields(first)}
    return HeadSettingsV2(**shared, leaves_site_out=bool(options.leave_site_out))


def conduct(settings: HeadSettings, study: StudyFacts) -> Asking[StudyResult]:
    if not study.rules.allows_wide_models:
        raise Invalid("model_disclosive", _NOT_WIDE)
    if settings.publishes:
        study.require_publishing()
    left_out.require_consent(settings, study.rules)
    fitting = on_embedded(partial(embed_rows, settings), _fit(settings, study))
    if study.version > 1 and settings.images:
        return with_class_warnings(fitting, settings.person, study)
    return fitting


def _fit(settings: HeadSettings, study: StudyFacts) -> Asking[StudyResult]:
    prepared = yield from prepare_embedded(settings, study)
    fit = yield from across_sites(fit_linear(prepared.table, VALUES_MAX), prepared)
    scoring = score_held(prepared, table_outputs(prepared, fit), study)
    if study.version == 1:  # A shared step would change the hashes of its questions.
        scores, found = (yield from scoring), StudyResult({})
    else:
        checking = shortcuts.find_shortcuts(prepared, study, has_columns=False)
        scores, found = yield from together(scoring, checking)
    # A loss is a score, so it is hidden with them.
    metrics = [*scores["metrics"].records()]
    is_known = any(row["baseline"] for row in metrics if row["metric"] in ("log_loss", "rmse"))
    tuning = ResultTable(("penalty", "held_back_loss"), fit.curve if is_known else [])
    facts = {**prepared.facts, **fit.facts} | ({} if metrics else {"held_rows": None})
    assert isinstance(fit.final, LinearModel)
    model = with_head(settings.encoder, prepared.features, fit.final)
    if left_out.is_asked(settings):
        found = found.joined((yield from left_out.score_left_out(prepared, fit, study, VALUES_MAX)))
    result = StudyResult(scores | {"tuning": tuning}, facts, fit.warnings, pack_model(model))
    return result.joined(found)


def _discloses(settings: HeadSettings, rules: DisclosureRules) -> str:
    fit = _say_what_fit_discloses(settings, rules)
    return " ".join([fit, shortcuts.DISCLOSED, *left_out.say_disclosed(settings, rules)])


def _say_what_fit_discloses(_settings: HeadSettings, rules: DisclosureRules) -> str:
    if not rules.allows_wide_models:
        return "The study ends without --allow-wide-models."
    return (
        "No image, text or name of a file leaves, but the names of your classes do. "
        "The other sites see sums of embeddings for each class. The sums of a class that only you "
        "have are yours alone. Sums and weights can show whether a known image or text was used, "
        "and for a small class what it looks like. Counts of scores can show single labels. "
        "The model has no ε."
    )


ALGORITHM: Final[Algorithm[HeadSettings]] = Algorithm(
    StudyKind("train-head", 5),
    HeadSettingsV2,
    _settle,
    needs,
    conduct,
    steps_max=STEPS_MAX - 1 - CENSUS_STEPS_MAX,
    discloses=_discloses,
    usual_steps=lambda settings: 110 if left_out.is_asked(settings) else 70,
    options=HeadOptions,
    checks=lambda settings: choose_checks(settings.training, has_inputs=False),
    title="a linear head on a pretrained encoder, trained from exact sums",
    repeats=Repeatability.ALWAYS,
    has_model=True,
    shows_own_sums=left_out.is_asked,
    reads_images=True,
    own_consent=lambda settings: left_out.OWN_CONSENT if left_out.is_asked(settings) else "",
)
