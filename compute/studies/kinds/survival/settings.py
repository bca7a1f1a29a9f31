"""What a survival study is asked, as the chain carries it."""

from dataclasses import dataclass
from math import inf
from typing import Annotated, Final

from compute.studies.regression.formula import ModelFormula
from compute.studies.regression.terms import Factor, ModelTerms
from p2p_aios.codec.limits import Size
from p2p_aios.errors import Invalid

GRID_MAX: Final = 100
_Text = Annotated[str, Size(1, 256)]


@dataclass(frozen=True, slots=True)
class SurvivalSettings:
    time: _Text
    event: _Text
    event_value: _Text | None
    by: Factor | None
    terms: ModelTerms
    """The terms of the Cox model, including `by`."""
    times: Annotated[tuple[_Text, ...], Size(0, GRID_MAX)]


@dataclass(frozen=True, slots=True)
class SurvivalSettingsV2(SurvivalSettings):
    start: _Text | None = None
    """A row is at risk after the time in this column, up to and including `time`."""
    strata: Annotated[tuple[_Text, ...], Size(0, 8)] = ()
    """Columns that divide each site further."""
    competing: Annotated[tuple[_Text, ...], Size(0, 40)] = ()
    """The values of the event's column after which the event cannot happen."""
    robust: bool = False
    """Always true with `person` or `propensity`."""
    person: _Text | None = None
    propensity: ModelFormula | None = None
    meta: bool = False
    meta_method: _Text | None = None


def read_times(settings: SurvivalSettings) -> list[float]:
    """Sort the times that were asked for. Raises Invalid(`study_malformed`)."""
    try:
        times = [float(time.encode()) for time in settings.times]
    except ValueError:
        times = [inf]
    if len(times) > GRID_MAX or not all(0 <= time < inf for time in times):
        why = f"--times takes up to {GRID_MAX} numbers, none negative, such as 12,24,60"
        raise Invalid("study_malformed", why)
    return sorted(set(times) - {0})
