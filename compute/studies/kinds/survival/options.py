"""The options of `aios study survival`."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Annotated, Final

from compute.studies.options import ByOption, Flag, Several
from compute.studies.regression.options import (
    MetaMethodOption,
    MetaOption,
    PersonOption,
    PropensityOption,
    RobustOption,
)


@dataclass(frozen=True)
class SurvivalOptions:
    """Calculate Kaplan-Meier curves, the log-rank test, and a Cox model stratified by site.

    The sites see the exact time and the group of every event.

    \b
    aios study survival site-*.csv --time time --event status --by sex --adjust age -o survival
    """

    time: Annotated[str, Flag("COLUMN", 'The time until the event or censoring, or "END - BEGIN".')]
    event: Annotated[str, Flag("COLUMN", "Whether it happened: 0/1, no/yes, or 1/2 as in R.")]
    event_value: Annotated[
        str | float | None,
        Flag("VALUE", "This means an event, and all other values mean censored."),
    ] = None
    by: ByOption = None
    adjust: Annotated[
        Several, Flag("TERMS", 'Further terms of the Cox model: "age + C(stage) + strata(sex)".')
    ] = None
    times: Annotated[
        str | Iterable[float] | None, Flag("T,T,…", "Times of the curves, such as 12,24,60.")
    ] = None
    start: Annotated[
        str | None, Flag("COLUMN", "A row is at risk only after this time. Default: from 0 on.")
    ] = None
    competing: Annotated[
        Several | Sequence[float] | float,
        Flag("VALUE", "This means a competing event: show cumulative incidence. Repeatable."),
    ] = None
    robust: RobustOption = False
    person: PersonOption = None
    propensity: PropensityOption = None
    meta: MetaOption = False
    meta_method: MetaMethodOption = None


OPTIONS: Final = SurvivalOptions
