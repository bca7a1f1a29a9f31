"""The interface of an algorithm: questions for a site's rows, and a pure function that asks them.

    @dataclass(frozen=True, slots=True)
    class CountAbove:
        TAG = "CountAbove"

        column: str
        bound: float

        @property
        def layout(self) -> SumLayout:
            return ((1, COUNT_BITS),)

        def measure(self, rows: SiteRows) -> list[int]:
            return rows.add(lambda chunk: [(chunk.numbers(self.column) > self.bound).sum()])

    def conduct(settings: Settings, study: StudyFacts) -> Asking[StudyResult]:
        (old,) = yield CountAbove("age", 65.0)      # one step: the total of all sites
        ...

`measure` may use floating point. `conduct` must give the same bytes on every machine, because each
site runs it, and all must agree: it uses integers, fractions and decimals, and of floats only
single operations that IEEE 754 fixes: no BLAS, exp, ln, or sum in an order of a library's choice.
"""

from collections.abc import Callable, Generator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from itertools import islice
from typing import TYPE_CHECKING, Any, Final, NoReturn, Protocol, TypeVar

from compute.features.document import ColumnType
from compute.studies.regression.terms import ModelTerms
from compute.studies.result import Figure, StudyResult
from compute.studies.ring import SumLayout, layout_values
from compute.studies.rows import CellKind, RowNeeds, SiteRows
from compute.studies.rules import DisclosureRules
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, listed, quoted
from p2p_aios.types.studies import LARGE_MESSAGE_BYTES_MAX, MESSAGE_BYTES_MAX, StudyKind

if TYPE_CHECKING:
    from compute.studies.rounds.parcels import StartFile
    from compute.studies.rounds.training import RoundPlan

TAG_BYTES: Final = 16
"""What encryption adds to a vector."""
VECTOR_BYTES_MAX: Final = MESSAGE_BYTES_MAX - TAG_BYTES
LARGE_VECTOR_BYTES_MAX: Final = LARGE_MESSAGE_BYTES_MAX - TAG_BYTES
COUNT_BITS: Final = 40

T = TypeVar("T")


class SumQuestion(Protocol):
    """A frozen dataclass of numbers, text, bytes, tuples and such dataclasses.

    Its `TAG` and its fields are hashed into masks and commitments, and so are those of the
    dataclasses in it. A class can move or get another name, but a released tag never changes.
    A large field that follows from earlier questions and totals can be left out with
    `field(compare=False)`.
    """

    @property
    def layout(self) -> SumLayout: ...

    def measure(self, rows: SiteRows) -> Sequence[int]:
        """The same rows give the same vector. The submitter reads the message of an Invalid."""


def refuse_measuring(question: object, rows: SiteRows) -> NoReturn:
    """The `measure` of a question that only superseded versions ask, which no site serves."""
    del rows
    raise AssertionError(f"{type(question).__name__} is only repeated from stored totals")


Asking = Generator[SumQuestion, list[int], T]
"""Yields a question for each step, and gets its total."""


@dataclass(frozen=True, slots=True)
class StudyFacts:
    """What all sites know when an algorithm begins."""

    sites: tuple[str, ...]
    site_rules: tuple[DisclosureRules, ...]
    rules: DisclosureRules
    """The strictest of `site_rules`, which hold for the study."""
    salt: bytes = field(repr=False)
    """Known only to the sites. Questions may depend on it, but the result must not."""
    rows: int
    incomplete: int
    kinds: Mapping[str, tuple[CellKind, ...]]
    """The kind of each column at each site."""
    empty_sites: int = 0
    """How many sites have no complete row in the cohort."""
    warnings: list[str] = field(default_factory=list)
    """The steps that algorithms share add to them. They come first in the result."""
    facts: dict[str, Figure] = field(default_factory=dict)
    """What these steps add to the facts of the result."""
    version: int = 5
    """That of the algorithm. Shared steps must keep the questions and words of each version."""
    unused: set[str] = field(default_factory=set)
    """The algorithm adds the columns that it leaves out, so that no check warns of them."""
    level_orders: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """The levels of derived columns that have an order, such as bands. Some may have no rows."""
    derived: frozenset[str] = frozenset()
    """The `column_key` of each derived column."""
    coded: frozenset[str] = frozenset()
    respelled: frozenset[str] = frozenset()
    """Those of the columns that some site has in its `SiteRows.codebooks`, or as `respelled`."""
    types: Mapping[str, ColumnType] = field(default_factory=dict)
    """What some site has in its `SiteRows.types`."""
    unlike: dict[str, dict[str, str]] = field(default_factory=dict)
    """The differences that other steps find, for the checks to refuse: by `column_key` and site,
    a key of `compute.studies.quality.differences.DIFFERENCES`."""
    inputs: set[str] = field(default_factory=set)
    """A training adds the columns that it learns from, once `unused` is complete."""
    checked: list[str] = field(default_factory=list)
    """The warnings of the data checks, once these have ended, for a study that may end early."""
    accepted: tuple[str, ...] = ()
    """The findings with which the request goes on: see `compute.studies.quality.accepting`."""

    def sites_with(self, column: str, *kinds: CellKind) -> list[str]:
        pairs = zip(self.sites, self.kinds[column], strict=True)
        return [site for site, kind in pairs if kind in kinds]

    def require_publishing(self) -> None:
        if not self.rules.allows_publishing:
            why = "not all sites allow that a model is published (--allow-publishing)"
            raise Invalid("model_disclosive", f"{why}; leave out --publish")

    def require_numbers(self, column: str) -> None:
        """Raises Invalid(`study_column_unfit`)."""
        if sites := self.sites_with(column, "text", "date"):
            advice = "replace words, dates or value labels by numbers in these tables"
            if column_key(column) in self.coded:
                advice = (
                    "as.numeric() gives the codes of its labels, in a formula or in --derive, but "
                    "only in files of SPSS, Stata and SAS"
                )
            raise Invalid(
                "study_column_unfit",
                f"column {quoted(column)} needs numbers, but has other cells at {listed(sites)}; "
                + advice,
            )


@dataclass(frozen=True, slots=True)
class DataChecks:
    """What `compute.studies.quality` checks beside an algorithm, and how that reads its cells."""

    columns: tuple[str, ...] | None = None
    """Those to compare between the sites. None: all that the study reads, but for `ignored`."""
    ignored: tuple[str, ...] = ()
    missing: tuple[str, ...] = ()
    """Cells that the algorithm takes for missing values."""
    label: str | None = None
    """That of a model, whose classes may end with a full stop."""
    event: str | None = None
    """A column in which it takes no and yes for 0 and 1."""
    holds_back: bool = False
    """Whether it scores a model on held-back rows, and so has --person."""
    person: str | None = None
    """With it, identifiers may repeat."""
    can_cluster: bool = False
    """Whether --person would make its standard errors allow for a person's several rows."""
    refuses_differences: bool = True
    refuses_repeats: bool = True
    """Whether these findings end the study, from version 5 on. Otherwise they are warnings."""


class Repeatability(Enum):
    """Whether the same rows and the same question give the same vector again."""

    ALWAYS = auto()
    """Sums over fixed rows, with noise that follows from the stored secret. Another machine can
    change only the rounding of a floating-point sum."""
    NEVER = auto()
    """A training in floating point, PyTorch, or the owner's own code."""


@dataclass(frozen=True, slots=True)
class Algorithm[Settings]:
    """One version of a kind. Sites, commands and the harness ask it, and never its name."""

    kind: StudyKind
    settings: type[Settings]
    """A dataclass for `codec.schema`, with limits. It is data, never code or a formula's text."""
    settle: Callable[[Any], Settings | tuple[Settings, "bytes | StartFile"]]
    """At the submitter, makes the settings from the user's `options`, and perhaps an attachment."""
    needs: Callable[[Settings], RowNeeds]
    """Raises Invalid for settings that cannot work. The submitter calls it before it pays."""
    conduct: Callable[[Settings, StudyFacts], Asking[StudyResult]]
    """Raises Invalid if there is no result. Its message obeys the disclosure rules, too."""
    steps_max: int
    """The most questions that `conduct` asks, apart from its rounds."""
    discloses: Callable[[Settings, DisclosureRules], str] = lambda _settings, _rules: ""
    """For the owner of a site: the most that this kind discloses under these rules."""
    vector_bytes_max: int = VECTOR_BYTES_MAX
    """Of one site in one step, and at most `LARGE_VECTOR_BYTES_MAX`."""
    options: type = object
    """See `compute.studies.options`. A simple kind takes the class of its settings."""
    title: str = ""
    """For the owner of a site: what is asked, such as "a regression"."""
    repeats: Repeatability | Callable[[Settings, bytes], Repeatability] = Repeatability.NEVER
    """Decides whether a site may go on from a backup. A function also gets the attachment."""
    has_model: bool = False
    """Whether its result is a model folder."""
    reads_images: bool = False
    """Whether it takes the files of a folder as images, so that their names never leave."""
    terms: Callable[[Settings], ModelTerms] = lambda _: ()
    """Those of its regression, if it fits one."""
    attached_bases: Callable[[bytes], tuple[str, ...]] = lambda _: ()
    """At the submitter: the folders of the pretrained bases that its attachment needs."""
    own_consent: Callable[[Settings], str] = lambda _: ""
    """For a study of the user's own files: what their sites allow, and real ones may not."""
    shows_own_sums: Callable[[Settings], bool] = lambda _: False
    """Whether each site's sums follow from the totals, however many sites there are."""
    concerns: Callable[[Settings, DisclosureRules, int], list[str]] = lambda *_: []
    """Why the owner of a site with these rules must decide, if the study names so many sites."""
    checks: Callable[[Settings], DataChecks] | None = None
    """For an exact study of a table, from version 2 on."""

    def checks_of(self, settings: Settings) -> DataChecks | None:
        return self.checks(settings) if self.checks and self.kind.version > 1 else None

    usual_steps: Callable[[Settings], int] = lambda _: 20
    """For the display of progress: a number of steps that few such studies exceed.
    A study with `plan_rounds` shows its rounds instead."""

    plan_rounds: "Callable[[Settings], RoundPlan] | None" = None
    """For a version whose `conduct` uses `run_rounds`."""

    def make(self, *values: Any, **named: Any) -> Settings | tuple[Settings, "bytes | StartFile"]:
        """Make the settings from the fields of `options`. Raises as `settle`."""
        return self.settle(self.options(*values, **named))


def together(*parts: Asking[Any]) -> Asking[list[Any]]:
    """Let independent parts of an algorithm share their steps. Returns their results."""
    results: list[Any] = [None] * len(parts)
    totals: dict[int, Any] = dict.fromkeys(range(len(parts)))
    waiting: dict[int, Any] = {}
    while True:
        asked = {}
        for place, total in totals.items():
            try:
                asked[place] = parts[place].send(total)
            except StopIteration as end:
                results[place] = end.value
        # Rounds have no layout and share no step. They begin when all other parts have ended.
        for place in [place for place in asked if not hasattr(asked[place], "layout")]:
            waiting[place] = asked.pop(place)
        if not asked and not waiting:
            return results
        if not asked:
            place, rounds = waiting.popitem()
            totals = {place: (yield rounds)}
            continue
        values = iter((yield JointQuestion(tuple(asked.values()))))
        totals = {
            place: list(islice(values, layout_values(question.layout)))
            for place, question in asked.items()
        }


def ask(question: SumQuestion) -> Asking[list[int]]:
    """One question, as a part of `together`."""
    return (yield question)


def relay[T](inner: Generator[Any, Any, T], answer: Callable[[Any], Asking[Any]]) -> Asking[T]:
    """Answer each question of `inner` by steps of another form."""
    total = None
    while True:
        try:
            question = inner.send(total)
        except StopIteration as end:
            result: T = end.value
            return result
        total = yield from answer(question)


@dataclass(frozen=True, slots=True)
class JointQuestion:
    TAG = "JointQuestion"

    parts: tuple[SumQuestion, ...]

    @property
    def layout(self) -> SumLayout:
        return tuple(run for part in self.parts for run in part.layout)

    def measure(self, rows: SiteRows) -> list[int]:
        return [value for part in self.parts for value in part.measure(rows)]


def in_slot(values: Sequence[int], site: int, sites: int) -> list[int]:
    """Pad values with zeros for all other sites, so that the total shows them to every site."""
    return [*[0] * (site * len(values)), *values, *[0] * ((sites - site - 1) * len(values))]
