"""What a regression is asked, and which options go together."""

from dataclasses import dataclass, replace
from typing import Annotated, Final

from compute.studies.kinds.regress.options import RegressOptions
from compute.studies.kinds.regress.preparing import can_model_risk
from compute.studies.meta import api as meta
from compute.studies.mixed import api as mixed
from compute.studies.propensity.weights import parse_propensity, propensity_columns
from compute.studies.regression.formula import ModelFormula, parse_factor, parse_formula
from compute.studies.regression.irls import RegressSettings
from compute.studies.regression.terms import (
    PLAIN,
    TRANSFORMS,
    ModelTerms,
    categories_of,
    check_width,
    columns_of,
)
from compute.studies.rows import RowNeeds
from p2p_aios.codec.limits import Size
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, listed, quoted

FAMILIES: Final = ("linear", "logistic", "poisson")
RANDOM_INTERCEPT: Final = "(1 | site)"


@dataclass(frozen=True, slots=True)
class RegressSettingsV2(RegressSettings):
    robust: bool = False
    """Always true with `person` or `propensity`."""
    person: Annotated[str, Size(1, 256)] | None = None
    propensity: ModelFormula | None = None
    meta: bool = False
    meta_method: Annotated[str, Size(1, 256)] | None = None
    random_intercept: bool = False

    @property
    def plain(self) -> RegressSettings:
        """The part that version 1 has, too."""
        return RegressSettings(self.family, self.formula, self.positive, self.site_intercepts)

    @property
    def additions(self) -> list[str]:
        """The rest, as the user has asked for it."""
        asked = {
            "--propensity": self.propensity,
            "--person": self.person,
            "--robust": self.robust,
            "--meta": self.meta,
            RANDOM_INTERCEPT: self.random_intercept,
        }
        return [name for name, value in asked.items() if value]

    @property
    def can_give_risks(self) -> bool:
        """Whether an outcome with two values makes the coefficients risk ratios or differences."""
        return self.family != "logistic" and not self.formula.offsets

    @property
    def all_terms(self) -> ModelTerms:
        return self.formula.terms + (self.propensity.terms if self.propensity else ())


def make_settings(options: RegressOptions) -> RegressSettingsV2:
    """Raises Invalid: `formula_malformed`, `study_malformed`, `study_too_large`."""
    text, has_random = mixed.split_random(options.formula)
    model = parse_formula(text)
    if options.offset and (factor := parse_factor(options.offset)) not in model.offsets:
        model = replace(model, offsets=(*model.offsets, factor))
    propensity = None if options.propensity is None else parse_propensity(options.propensity)
    settings = RegressSettingsV2(
        options.family,
        model,
        None if options.positive is None else str(options.positive),
        options.site_intercepts,
        robust=bool(options.robust or options.person or propensity),
        person=options.person,
        propensity=propensity,
        meta=options.meta,
        meta_method=options.meta_method,
        random_intercept=has_random,
    )
    needs(settings)
    return settings


def needs(settings: RegressSettingsV2) -> RowNeeds:
    columns = model_columns(settings)
    _check_combination(settings)
    if settings.propensity:
        columns += _weighting_columns(settings.propensity, settings.formula)
    if settings.person:
        if column_key(settings.person) in map(column_key, columns):
            raise Invalid("study_malformed", "the column of --person cannot be in a formula, too")
        columns += (settings.person,)
    columns = tuple(dict.fromkeys(columns))
    categories = (*categories_of(settings.all_terms), *filter(None, [settings.person]))
    return RowNeeds(columns, columns, categories=categories)


def model_columns(settings: RegressSettings) -> tuple[str, ...]:
    """Check the family and the formula, and list their columns. Raises as `make_settings`."""
    model = settings.formula
    if settings.family not in FAMILIES:
        raise Invalid("study_malformed", f"the family must be one of {listed(FAMILIES)}")
    if any(factor.form not in TRANSFORMS for factor in (model.outcome, *model.offsets)):
        raise Invalid("formula_malformed", "write the outcome and an offset without C() or ns()")
    if settings.family != "linear" and model.outcome.form != PLAIN:
        raise Invalid("formula_malformed", "only a linear model can transform its outcome")
    if model.outcome.column in columns_of(model.terms):
        raise Invalid("formula_malformed", "the outcome cannot be a term, too")
    check_width(width := len(model.terms) + (model.has_intercept or settings.site_intercepts))
    if not width:
        raise Invalid("formula_malformed", "the formula has neither a term nor an intercept")
    return columns_of([(model.outcome,), *model.terms, model.offsets])


def _check_combination(settings: RegressSettingsV2) -> None:
    meta.check_method(settings.meta, settings.meta_method)
    if (settings.person or settings.propensity) and not settings.robust:
        raise Invalid("study_malformed", "--person and --propensity need robust errors")
    if settings.positive is not None and not can_model_risk(settings):
        why = "with --positive, a linear model takes neither a transformed outcome nor an offset"
        raise Invalid("study_malformed", why)
    if settings.meta and settings.site_intercepts:
        why = "--meta cannot be combined with --site-intercepts: each site's fit has its own"
        raise Invalid("study_malformed", why)
    if not settings.random_intercept:
        return
    others = [name for name in settings.additions if name != RANDOM_INTERCEPT]
    if settings.site_intercepts:
        others.append("--site-intercepts")
    if settings.family == "poisson":
        others.append("--family poisson")
    if others:
        why = f"{RANDOM_INTERCEPT} cannot be combined with {others[0]}; leave out one of them"
        raise Invalid("study_malformed", why)


def _weighting_columns(propensity: ModelFormula, model: ModelFormula) -> tuple[str, ...]:
    columns, treatment = propensity_columns(propensity), propensity.outcome.column
    if column_key(model.outcome.column) in map(column_key, columns):
        raise Invalid("formula_malformed", "the outcome cannot be a part of --propensity")
    if column_key(treatment) not in map(column_key, columns_of(model.terms)):
        why = f"the treatment {quoted(treatment)} of --propensity must be a term of --formula"
        raise Invalid("formula_malformed", why)
    return columns
