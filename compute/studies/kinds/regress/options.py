"""The options of `aios study regress`."""

from dataclasses import dataclass
from typing import Annotated, Final

from compute.studies.options import Flag


@dataclass(frozen=True)
class RegressOptions:
    """Fit a linear, logistic or Poisson regression, as on the pooled rows.

    \b
    aios study regress site-*.csv --formula "disease ~ age + sex + C(cp)" --family logistic -o odds
    aios study regress --site north=aios1... --site south=aios1... --formula "cost ~ age" --detach
    """

    formula: Annotated[str, Flag("TEXT", 'Such as "disease ~ age * sex + C(cp)".')]
    family: Annotated[str, Flag("NAME", "linear (default), logistic or poisson.")] = "linear"
    offset: Annotated[str | None, Flag("TERM", "COLUMN or log(COLUMN), with factor 1.")] = None
    positive: Annotated[
        str | float | None,
        Flag("VALUE", "The outcome whose odds are modelled. Default: 1, yes, dead, case etc."),
    ] = None
    site_intercepts: Annotated[bool, Flag("", "Give each site its own intercept.")] = False


OPTIONS: Final = RegressOptions
