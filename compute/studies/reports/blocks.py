"""The parts of a report. All text in them is plain: the page and the terminal escape it.

`aios verify study` writes the page again and compares it. So figures come from the result by the
four basic operations, or by `decimal`.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from compute.studies.result import Figure

if TYPE_CHECKING:
    from compute.export.api import TrainedModel

NO_FIGURE: Final = "—"


@dataclass(frozen=True, slots=True)
class TextTable:
    title: str
    head: Sequence[str]
    rows: Sequence[Sequence[str]]
    """The first cell names the row. Two blanks in front of it indent it."""
    note: str = ""
    is_printed: bool = True
    """Whether the command shows it, too."""


@dataclass(frozen=True, slots=True)
class ReportText:
    title: str
    paragraphs: Sequence[str]
    markdown: str = ""
    """What a model card has in their place. It is not escaped, so it has no user's text."""


@dataclass(frozen=True, slots=True)
class ForestPlot:
    title: str
    axis: str
    rows: Sequence[tuple[str, float, float, float]]
    """Name, estimate and the ends of its interval, on the scale of the link."""
    is_ratio: bool
    """Whether the axis is labelled with their exponentials."""
    weights: Sequence[float] = ()
    """Of a meta-analysis: the share of each row but the last, which is the pooled one."""


@dataclass(frozen=True, slots=True)
class PlotLine:
    name: str
    points: Sequence[tuple[float, float]]
    band: Sequence[tuple[float, float]] = ()
    """Low and high for each point, or nothing."""


@dataclass(frozen=True, slots=True)
class LinePlot:
    title: str
    x_axis: str
    y_axis: str
    lines: Sequence[PlotLine]
    has_diagonal: bool = False
    is_detail: bool = False
    """Whether it is narrow, and its axes span only the points, which may be far from 0."""


@dataclass(frozen=True, slots=True)
class BarPlot:
    """A histogram."""

    title: str
    y_axis: str
    labels: Sequence[str]
    series: Sequence[tuple[str, Sequence[float]]]
    """A name, and a height for each label."""


@dataclass(frozen=True, slots=True)
class StepPlot:
    """Shares over time, with the numbers at risk under the axis."""

    title: str
    x_axis: str
    y_axis: str
    lines: Sequence[PlotLine]
    """Each point and its band hold until the next point."""
    ticks: Sequence[float]
    """The axis begins at the first of them."""
    at_risk: Sequence[Sequence[str]]
    """For each line, a number for each tick."""


@dataclass(frozen=True, slots=True)
class EffectPlot:
    """A smooth curve with its band."""

    title: str
    x_axis: str
    y_axis: str
    points: Sequence[tuple[float, float, float, float]]
    """A value, its effect, and the ends of the effect's interval, on the scale of the link."""
    is_ratio: bool


ReportPlot = ForestPlot | LinePlot | BarPlot | StepPlot | EffectPlot
ReportBlock = TextTable | ReportText | ReportPlot


@dataclass(frozen=True, slots=True)
class StudyReport:
    """What `present(settings, result)` returns. The page adds warnings, cohort, sites and rules."""

    title: str
    blocks: Sequence[ReportBlock]
    methods: str
    """The statistical methods, as a paper would state them."""
    card_metadata: str = ""
    """Only the report of a model has it: the YAML with which its card begins."""
    files: Mapping[str, bytes] = field(default_factory=dict, repr=False)
    """Further files of the folder, which are not text."""
    model: "TrainedModel | None" = field(default=None, compare=False, repr=False)
    """What a card describes. The cards of earlier releases are written again from it."""


def show_figure(value: Figure, digits: int = 3) -> str:
    if value is None or isinstance(value, str):
        return NO_FIGURE if value is None else value
    if isinstance(value, int) or 10 ** (digits - 1) <= abs(value) < 1e15:
        return f"{round(value):,}"
    return f"{value:#.{digits}g}".rstrip(".") if value else "0"


def show_interval(value: Figure, low: Figure, high: Figure, digits: int = 3) -> str:
    if low is None or high is None:
        return show_figure(value, digits)
    return "{} ({} to {})".format(*(show_figure(each, digits) for each in (value, low, high)))


def show_p(value: Figure) -> str:
    if value is None or isinstance(value, str):
        return show_figure(value)
    return "< 0.001" if value < 0.001 else f"{value:.3f}"
