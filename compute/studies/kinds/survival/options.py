"""The options of `aios study survival`."""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Annotated, Final

from compute.studies.options import ByOption, Flag, Several


@dataclass(frozen=True)
class SurvivalOptions:
    """Calculate Kaplan-Meier curves, the log-rank test, and a Cox model stratified by site.

    The sites see the exact time and the group of every event.

    \b
    aios study survival site-*.csv --time time --event status --by sex --adjust age -o survival
    """

    time: Annotated[str, Flag("COLUMN", "The time until the event or censoring.")]
    event: Annotated[str, Flag("COLUMN", "Whether it happened: 0/1, no/yes, or 1/2 as in R.")]
    event_value: Annotated[
        str | float | None,
        Flag("VALUE", "This means an event, and all other values mean censored."),
    ] = None
    by: ByOption = None
    adjust: Annotated[
        Several, Flag("TERMS", 'Further terms of the Cox model: "age + C(stage)".')
    ] = None
    times: Annotated[
        str | Iterable[float] | None, Flag("T,T,…", "Times of the curves, such as 12,24,60.")
    ] = None


OPTIONS: Final = SurvivalOptions
