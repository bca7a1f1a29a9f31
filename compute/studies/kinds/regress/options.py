"""The options of `aios study regress`."""

from dataclasses import dataclass
from typing import Annotated, Final

from compute.studies.options import Flag
from compute.studies.regression.options import (
    MetaMethodOption,
    MetaOption,
    PersonOption,
    PropensityOption,
    RobustOption,
)


@dataclass(frozen=True)
class RegressOptions:
    """Fit a linear, logistic or Poisson regression, as on the pooled rows.

    If the outcome has two values, --family poisson --robust gives risk ratios, and --family linear
    --robust gives risk differences.

    \b
    aios study regress site-*.csv --formula "disease ~ age + sex + C(cp)" --family logistic -o odds
    aios study regress --site north=aios1... --site south=aios1... --formula "cost ~ age" --detach
    """

    formula: Annotated[str, Flag("TEXT", 'Such as "disease ~ age * sex + C(cp) + (1 | site)".')]
    family: Annotated[str, Flag("NAME", "linear (default), logistic or poisson.")] = "linear"
    offset: Annotated[str | None, Flag("TERM", "COLUMN or log(COLUMN), with factor 1.")] = None
    positive: Annotated[
        str | float | None,
        Flag("VALUE", "Its odds or risk are modelled. Default: 1, yes, dead, case etc."),
    ] = None
    site_intercepts: Annotated[bool, Flag("", "Give each site its own intercept.")] = False
    robust: RobustOption = False
    person: PersonOption = None
    propensity: PropensityOption = None
    meta: MetaOption = False
    meta_method: MetaMethodOption = None


OPTIONS: Final = RegressOptions
