"""`aios study` for scripts and notebooks, with data frames in and out.

    from p2p_aios import study

    odds = study.regress([north, south, west], "disease ~ age + sex", family="logistic")
    odds.coefficients

`tables` is a list of data frames or paths, or a dict that names them. In its place, `sites` runs
the study on a real network: that of your profile, or of `node` and `key`. All functions take the
`StudyKeywords`, raise `AiosError`, and also work under a running event loop.

No table is copied. But without an ε, the sites and a researcher who chooses the cohort can learn
single values: see docs/concepts/threat-model.md.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, fields, replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Any, Final, Unpack
from warnings import warn

import trio

from compute.export.api import TrainedModel
from compute.sdk import studies
from compute.sdk.last_round import collect_study
from compute.sdk.study_folder import SavedStudy, check_study_place
from compute.studies.registry import find_kind
from compute.studies.result import Figure, StudyResult
from compute.studies.rows import spell_level
from compute.studies.rules import DisclosureRules
from compute.verify.study import StudyVerification, read_study_key, verify_study
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import AiosError, Invalid
from p2p_aios.frames.access import GivenPath, open_access
from p2p_aios.frames.advice import READING, name_keywords
from p2p_aios.frames.study_keywords import (
    DescribeKeywords,
    EffectKeywords,
    RegressKeywords,
    ScoreKeywords,
    SiteTables,
    StudyKeywords,
    StudyTrainKeywords,
    SurvivalKeywords,
)
from p2p_aios.progress import ProgressEvent
from p2p_aios.sdk import Client
from p2p_aios.sdk.checkpoint import read_checkpoint
from p2p_aios.sdk.profiles import open_profile
from p2p_aios.system.background import run_blocking
from p2p_aios.system.terminal import join_lines, say
from p2p_aios.tables.names import column_key
from p2p_aios.tables.options import DEFAULT_OPTIONS, TableOptions
from p2p_aios.units import parse_amount

if TYPE_CHECKING:
    import pandas as pd

__all__ = [
    "DescribeKeywords",
    "EffectKeywords",
    "JointModel",
    "RegressKeywords",
    "ScoreKeywords",
    "StudyFrames",
    "StudyKeywords",
    "StudyTrainKeywords",
    "SurvivalKeywords",
    "describe",
    "regress",
    "score",
    "survival",
    "train",
    "verify",
]

_USUAL: Final = DisclosureRules()
_FOR_SITES: Final = {
    "sites",
    "node",
    "key",
    "token",
    "checkpoint",
    "profile",
    "budget",
    "deadline",
    "quorum",
    "wait",
    "table",
}
_FOR_BOTH: Final = {"where", "derive", "accept", "out", "quiet", "purpose"}


@dataclass(frozen=True, slots=True)
class StudyWishes:
    """The values of the keywords that `StudyKeywords` explains."""

    where: str | None = None
    out: GivenPath | None = None
    quiet: bool = False
    reading: TableOptions = DEFAULT_OPTIONS
    min_cell: int = _USUAL.cell_min
    min_cohort: int = _USUAL.cohort_min
    max_parameters: int = _USUAL.parameters_percent
    max_levels: int = _USUAL.levels_max
    save_key: GivenPath | None = None
    keep: GivenPath | None = None
    sites: Mapping[str, str] | Sequence[str] = ()
    node: str | Sequence[str] = ()
    key: KeyPair | GivenPath = field(default="", repr=False)
    token: str | None = field(default=None, repr=False)
    checkpoint: GivenPath | None = None
    budget: str | float | None = None
    deadline: str | None = None
    purpose: str = ""
    table: str = ""
    profile: str | None = None
    derive: str | Sequence[str] | Mapping[str, str] | None = None
    rename: str | Sequence[str] | Mapping[str, str] | None = None
    recode: str | Sequence[str] | Mapping[str, Mapping[Any, Any]] | None = None
    quorum: int = 0
    wait: str | None = None
    accept: str | Sequence[str] | None = None

    def tell(self, news: ProgressEvent) -> None:
        if news.event == "last_round" and self.out is None:
            news = replace(news, text="with out=FOLDER, the last finished round would be kept")
        if not self.quiet and news.event != "step":
            say(news.text)


@dataclass(frozen=True, eq=False, repr=False)
class StudyFrames:
    """The result of a study. Each of its tables is also an attribute, such as `coefficients`."""

    title: str
    """The title of the report."""
    tables: Mapping[str, "pd.DataFrame"]
    """Data frames by their names, as in the folder's CSV files. A hidden figure is missing."""
    facts: Mapping[str, Figure]
    """Single figures by their names, such as `rows`."""
    warnings: Sequence[str]
    """What you should know before you rely on the result."""
    id: str
    """The id of the study on its chain, in hexadecimal."""
    folder: Path | None
    """The folder with the report, if you gave `out`."""
    _result: StudyResult

    def __getattr__(self, name: str) -> "pd.DataFrame":
        if name not in (tables := vars(self).get("tables", {})):
            raise AttributeError(f"there is no table {name!r}; there are: {', '.join(tables)}")
        return tables[name]

    def __dir__(self) -> list[str]:
        return [*super().__dir__(), *self.tables]

    def __repr__(self) -> str:
        first = repr(next(iter(self.tables.values()))).split("\n")
        warnings = (f"warning: {text}" for text in self.warnings)
        rows = self.facts.get("rows")
        ending = f"tables: {', '.join(self.tables)}"
        if rows is not None:
            ending = f"{rows} rows; {ending}"
        return join_lines(self.title, *first, *warnings, ending)


@dataclass(frozen=True, eq=False, repr=False)
class JointModel(TrainedModel):
    """An estimator, with the result of its training, such as `result.metrics`."""

    result: StudyFrames
    """The tables and warnings of the training."""

    def __repr__(self) -> str:
        return repr(self.result)


def train(
    tables: SiteTables | None = None,
    *,
    label: str | None = None,
    **options: Unpack[StudyTrainKeywords],
) -> JointModel:
    """Train a joint model: gradient-boosted trees, a linear model or a neural network.

    The exact histograms of trees show single rows, labels included, to the other sites. So can the
    averaged updates of a network, and without `epsilon` the scores of any classifier.

    Args:
        tables: A data frame or a path for each site. For real sites, give `sites` instead.
        label: The column that the model predicts. For images, the default is `label`.
    """
    from compute.studies.training.outcome import unpack_outcome

    settings: dict[str, Any] = {"label": label, **options}
    given = {f.name: settings.pop(f.name) for f in fields(StudyWishes) if f.name in settings}
    reading = given.get("reading", DEFAULT_OPTIONS)
    with _advising("train", tables):
        kind, settings = studies.choose_kind("train", settings, reading)
    result = _run(kind, tables, settings | given)
    for text in result.warnings:
        warn(text, stacklevel=2)
    model = unpack_outcome(result._result)
    family = replace(model.family, modules=frozenset(filter(None, [settings.get("module")])))
    return JointModel(model.features, family, model.parameters, result)


def describe(tables: SiteTables | None = None, **options: Unpack[DescribeKeywords]) -> StudyFrames:
    """Describe the cohort, as the first table of a paper does.

    Args:
        tables: A data frame or a path for each site. For real sites, give `sites` instead.
    """
    return _run("describe", tables, {**options})


def regress(
    tables: SiteTables | None = None, formula: str = "", **options: Unpack[RegressKeywords]
) -> StudyFrames:
    """Fit a linear, logistic or Poisson regression.

    Args:
        tables: A data frame or a path for each site. For real sites, give `sites` instead.
        formula: The model, such as `"disease ~ age * sex + C(cp)"`. The term `(1 | site)` adds a
            random intercept for the site.
    """
    return _run("regress", tables, {"formula": formula, **options})


def survival(
    tables: SiteTables | None = None, *, time: str, event: str, **options: Unpack[SurvivalKeywords]
) -> StudyFrames:
    """Calculate Kaplan-Meier curves, a log-rank test and a Cox model.

    The sites see the exact time and the group of every event.

    Args:
        tables: A data frame or a path for each site. For real sites, give `sites` instead.
        time: The column with the time until the event or censoring, or a difference such as
            `"end - start"`.
        event: The column that says whether the event happened: 0/1, no/yes, or 1/2 as in R.
    """
    return _run("survival", tables, {"time": time, "event": event, **options})


def score(
    tables: SiteTables | None = None, *, model: GivenPath, **options: Unpack[ScoreKeywords]
) -> StudyFrames:
    """Validate a model on the rows of the sites.

    The sites see fine histograms of a classifier's scores, which can show single labels.

    Args:
        tables: A data frame or a path for each site. For real sites, give `sites` instead.
        model: The folder of the model. Only the sites get its weights.
    """
    return _run("score", tables, {"model": model, **options})


def verify(
    folder: GivenPath, *, key_file: GivenPath | None = None, checkpoint: GivenPath | None = None
) -> StudyVerification:
    """Check the folder of a study, as `aios verify study` does.

    Args:
        folder: The folder that `out` has named.
        key_file: The study's key, from a site or from `save_key`. With it, every step is repeated.
        checkpoint: The file of a checkpoint, which names the validators that you trust.

    Raises:
        Invalid: With the code `study_unproven`, if anything differs, or if the proofs need a
            checkpoint.
    """
    trusted = read_checkpoint(Path(checkpoint)) if checkpoint else None
    outcome = verify_study(
        folder, trusted, key=read_study_key(Path(key_file)) if key_file else None
    )
    if not outcome.is_verified:
        raise Invalid("study_unproven", "; ".join(outcome.differences or outcome.unproven))
    return outcome


def _run(kind: str, tables: Any, options: dict[str, Any]) -> StudyFrames:
    with _advising(kind, tables):
        return _conduct(kind, tables, options)


@contextmanager
def _advising(kind: str, tables: Any) -> Iterator[None]:
    """Word errors for Python. Those of real sites name flags that their owners have to give."""
    try:
        yield
    except AiosError as fault:
        if tables is not None:
            names = [*find_kind(kind).command_options, *(own.name for own in fields(StudyWishes))]
            fault.message = name_keywords(fault.message, READING | {name: name for name in names})
            fault.args = (fault.message,)
        raise


def _conduct(kind: str, tables: Any, options: dict[str, Any]) -> StudyFrames:
    try:
        import pandas as pd
    except ImportError:
        raise Invalid("pandas_missing", "results are data frames: `pip install pandas`") from None
    given = {f.name: options.pop(f.name) for f in fields(StudyWishes) if f.name in options}
    wishes, is_local = StudyWishes(**given), tables is not None
    is_named = wishes.node and wishes.key and not wishes.profile
    is_saved = not (wishes.node or wishes.key or wishes.token or wishes.checkpoint)
    if not is_local and not (wishes.sites and (is_named or is_saved)):
        why = "give either tables, or `sites` with a profile or with `node` and `key`"
        raise Invalid("wish_malformed", why)
    for name in sorted(given.keys() - _FOR_BOTH):
        if (name in _FOR_SITES) == is_local:
            raise Invalid(
                "wish_malformed", f"`{name}` is {'not' if is_local else 'only'} for tables"
            )
    order = studies.order_study(
        kind,
        wishes.where,
        derive=wishes.derive,
        accept=wishes.accept,
        purpose=str(wishes.purpose or ""),
        table=str(wishes.table or ""),
        **options,
    )
    with TemporaryDirectory(prefix="aios-result-") as spare:
        out = Path(wishes.out or Path(spare, "result"))
        if is_local:
            saved = _ask_tables(tables, order, wishes, out)
        else:
            saved = run_blocking(lambda interruption: _ask_sites(order, wishes, out, interruption))
    result, folder = saved.result, out if wishes.out else None
    frames = {name: pd.DataFrame(t.rows, columns=t.columns) for name, t in result.tables.items()}
    title, id = saved.report.title, saved.id.hex()
    ignored = _ignored_categories(tables or (), order, result.facts.get("references"))
    for text in ignored:
        warn(text, stacklevel=4)
    return StudyFrames(
        title, frames, result.facts, [*result.warnings, *ignored], id, folder, result
    )


def _ignored_categories(tables: Any, order: studies.StudyOrder, references: Figure) -> list[str]:
    """A warning for each Categorical of a model whose first category is not its reference."""
    terms = order.algorithm.terms(order.asked)
    used = {column_key(f.column): f.column for term in terms for f in term if not f.reference}
    firsts = {
        used[key]: spell_level(first if isinstance(first, int | float) else str(first))
        for table in (tables.values() if isinstance(tables, Mapping) else tables)
        for name, cells in (table.items() if hasattr(table, "items") else ())
        if (key := column_key(str(name))) in used and hasattr(cells, "cat")
        for first in cells.cat.categories[:1]
    }
    return [
        f"The sites get only the values of the Categorical {name!r}, not its categories. For "
        f"{first!r} as the reference level, use the term C({name}, Treatment({first!r}))."
        for name, first in firsts.items()
        if references is not None and f", {name} = {first}, " not in f", {references}, "
    ]


def _ask_tables(
    tables: Any, order: studies.StudyOrder, wishes: StudyWishes, out: Path
) -> SavedStudy:
    # Imported here, because only a local network needs Linux.
    from testnet.trials.api import LocalSites, study_tables

    limits = wishes.min_cell, wishes.min_cohort, wishes.max_parameters, wishes.max_levels
    keep, key_file = (Path(path) if path else None for path in (wishes.keep, wishes.save_key))
    sites = LocalSites(
        tables,
        wishes.reading,
        DisclosureRules(*limits),
        keep,
        rename=wishes.rename,
        recode=wishes.recode,
    )
    return study_tables(sites, order, out, key_file, wishes.tell)


async def _ask_sites(
    order: studies.StudyOrder, wishes: StudyWishes, out: Path, interruption: trio.CancelScope
) -> SavedStudy | None:
    check_study_place(out)
    named, tell = wishes.sites, wishes.tell
    texts = map("=".join, named.items()) if isinstance(named, dict) else named
    budget = None if wishes.budget is None else parse_amount(str(wishes.budget))
    deadline_s = None if wishes.deadline is None else studies.parse_deadline(str(wishes.deadline))
    wait_s = None if wishes.wait is None else studies.parse_deadline(str(wishes.wait), "wait")
    submit = partial(studies.submit_study, budget=budget, deadline_s=deadline_s, tell=tell)
    client, key = _open_node(wishes) if wishes.node else open_profile(wishes.profile)
    with interruption:
        async with client:
            sites = await studies.find_sites(client, texts)
            id = await submit(client, key, order, sites, quorum=wishes.quorum, wait_s=wait_s)
            return await collect_study(client, id, key, out, tell)
    say("a submitted study goes on: see `aios study list`, and then `follow` or `cancel`")
    return None


def _open_node(wishes: StudyWishes) -> tuple[Client, KeyPair]:
    connect, key = open_access(wishes.node, wishes.key, wishes.token, wishes.checkpoint)
    return connect(), key
