"""The first table of a paper: each column overall and by group, and the sites that differ."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Annotated, Any, Final

import numpy as np

from compute.studies.algorithm import (
    COUNT_BITS,
    Algorithm,
    Asking,
    DataChecks,
    Repeatability,
    StudyFacts,
    together,
)
from compute.studies.descriptive.differences import compare_values
from compute.studies.descriptive.levels import (
    LEVEL_STEPS_MAX,
    Levels,
    find_levels,
    given_order,
    levels_allowed,
    order_levels,
)
from compute.studies.descriptive.moments import EVERYBODY, Grouping, find_moments
from compute.studies.descriptive.quantiles import QUANTILE_STEPS_MAX, GroupSet
from compute.studies.descriptive.ranks import RANK_STEPS_MAX
from compute.studies.descriptive.suppression import is_small, pool_small
from compute.studies.kinds.describe.comparisons import ShownColumn, compare_groups
from compute.studies.kinds.describe.numerals import warn_of_numerals
from compute.studies.kinds.describe.options import DescribeOptions
from compute.studies.kinds.describe.population import (
    WHOLE,
    ColumnName,
    PopulationShare,
    read_population,
)
from compute.studies.kinds.describe.summaries import (
    ALL,
    OTHER,
    CountCells,
    FigureRow,
    GroupedColumn,
    printed_name,
)
from compute.studies.options import as_tuple
from compute.studies.quality.checking import word_differences
from compute.studies.quality.differences import DIFFERENCES, compare_columns, compare_types
from compute.studies.result import Figure, ResultTable, StudyResult, in_quotes
from compute.studies.ring import SumLayout
from compute.studies.rows import RowChunk, RowNeeds, SiteRows, distinct_columns
from compute.studies.rules import DisclosureRules
from p2p_aios.codec.limits import Size
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, find_columns, listed, quoted
from p2p_aios.tables.variables import means_missing
from p2p_aios.types.studies import StudyKind

COLUMNS_MAX: Final = 300
SUMMARIES_MAX: Final = 1200
"""Columns times groups, where all rows together count as a group."""
CODES_MAX: Final = 10
"""Numbers with at most so many values are categories."""
TABLES: Final = {
    "summary": "column group kind count missing mean std q1 median q3",
    "categories": "column level group count share count_min count_max",
    "histograms": "column group low high count",
    "groups": "group rows",
    "differences": "site column difference",
    "reference": "column level count share reference_share ratio",
}
_ID_NAME: Final = re.compile(r"(?ai:(.*[ _.-])?(id|uuid|mrn|ssn)|id[ _.-].*)|.*[a-z]I[dD]")
_REPEATS_EXPECTED: Final = 20
_COMPARED: Final = ("number", "category")

TableRows = dict[str, list[FigureRow]]


@dataclass(frozen=True, slots=True)
class DescribeSettings:
    columns: Annotated[tuple[ColumnName, ...], Size(0, COLUMNS_MAX)]
    """Empty: all."""
    by: ColumnName | None
    categorical: Annotated[tuple[ColumnName, ...], Size(0, COLUMNS_MAX)]
    reference: Annotated[tuple[PopulationShare, ...], Size(0, 300)]

    @property
    def counted(self) -> list[str]:
        """The columns that must have categories."""
        return [*filter(None, [self.by]), *self.categorical, *(r.column for r in self.reference)]

    @property
    def measured(self) -> tuple[str, ...]:
        """The columns that get a mean in place of categories."""
        return ()

    @property
    def has_tests(self) -> bool:
        return False


@dataclass(frozen=True, slots=True)
class DescribeSettingsV2(DescribeSettings):
    numeric: Annotated[tuple[ColumnName, ...], Size(0, COLUMNS_MAX)] = ()
    tests: bool = False

    @property
    def measured(self) -> tuple[str, ...]:
        return self.numeric

    @property
    def has_tests(self) -> bool:
        return self.tests


@dataclass(frozen=True, slots=True)
class CohortGroups:
    grouping: Grouping
    members: dict[str, GroupSet]
    """With `ALL` in front. Its groups are the first ones of `grouping`, or all."""
    rows: dict[str, int]


def make_settings(options: DescribeOptions) -> DescribeSettings:
    """Raises as `read_population`."""
    chosen, coded = as_tuple(options.columns), as_tuple(options.categorical)
    shares = () if options.reference is None else read_population(options.reference)
    numeric = as_tuple(options.numeric)
    return DescribeSettingsV2(chosen, options.by, coded, shares, numeric, options.tests)


def needs(settings: DescribeSettings) -> RowNeeds:
    if settings.has_tests and not settings.by:
        raise Invalid("study_malformed", "--tests compares groups; name their column with --by")
    names = distinct_columns([*settings.columns, *settings.counted, *settings.measured])
    counted = set(map(column_key, settings.counted))
    if both := [name for name in settings.measured if column_key(name) in counted]:
        why = "cannot also be in --by, --categorical or --reference"
        raise Invalid("study_malformed", f"column {listed(both)} of --numeric {why}")
    _check_size(len(names), 1)
    read = RowNeeds(names) if settings.columns else RowNeeds(None, named=names)
    return replace(read, categories=tuple(settings.counted), numeric=settings.measured)


def conduct(settings: DescribeSettings, study: StudyFacts) -> Asking[StudyResult]:
    # One column under two spellings would show in one table what the other hides.
    names = distinct_columns([*study.kinds])
    _check_size(len(names), 1)
    counted = find_columns(names, settings.counted, "the cohort")
    measured = find_columns(names, settings.measured, "the cohort")
    for name in measured:
        study.require_numbers(name)
    by = counted[0] if settings.by else None
    columns = [name for name in names if name != by]
    chosen = names if settings.columns else measured
    sorting = (_sort_column(name, name in counted, name in chosen, study) for name in names)
    sorts: dict[str, tuple[str, Levels]]
    sorts = dict(zip(names, (yield from together(*sorting)), strict=True))
    groups = CohortGroups(EVERYBODY, {ALL: (0,)}, {ALL: study.rows})
    if by is not None:
        groups = yield from _find_groups(by, sorts[by][1], study)
    _check_size(len(columns), len(groups.members))
    parts = yield from together(
        *(_describe(name, *sorts[name], name in measured, groups, study) for name in columns),
        *(_find_differences(name, *sorts[name], study) for name in names),
    )
    rows: TableRows = {name: [] for name in TABLES}
    for column, part in zip([*columns, *names], parts, strict=True):
        for name, own in part.items():
            rows[name] += ({"column": column, **row} for row in own)
    rows["groups"] = [{"group": name, "rows": count} for name, count in groups.rows.items()]
    rows["reference"] = [_compare(share, names, by, rows) for share in settings.reference]
    tables = {
        name: ResultTable(head.split(), [[*map(row.get, head.split())] for row in rows[name]])
        for name, head in TABLES.items()
        if name != "reference" or settings.reference
    }
    left_out = study.rows - groups.rows[ALL]
    warnings = [*_warn_of_sites(rows["differences"], study), *_warn(rows, groups, left_out)]
    for name in names:
        warnings += _name_cover(name, sorts[name][1], _shown_counts(name, by, rows), study)
    if settings.has_tests:
        shown = [
            _to_compare(name, sorts[name][1], part, settings, study)
            for name, part in zip(columns, parts, strict=False)
            if part["summary"][0]["kind"] in _COMPARED
        ]
        tables["tests"] = yield from compare_groups(shown, groups.grouping, study.rules.cell_min)
        if len(groups.grouping.levels) < 2:
            warnings.append(f"There are no tests, since {in_quotes(by)} has only one named group.")
    return StudyResult(tables, {"rows_without_group": left_out}, warnings)


def _to_compare(
    column: str, levels: Levels, rows: TableRows, settings: DescribeSettings, study: StudyFacts
) -> ShownColumn:
    is_coded = column_key(column) in map(column_key, settings.categorical)
    has_mean = rows["summary"][0].get("mean") is not None
    is_score = has_mean and len(levels.names) > 2 and not is_coded
    is_scale = levels.is_coded and not is_coded and not any(map(means_missing, levels.names))
    is_ordered = is_scale or bool(given_order(column, study))
    categories = rows.get("categories", [])
    return ShownColumn(column, levels, rows["summary"], categories, is_score, is_ordered)


def _check_size(columns: int, groups: int) -> None:
    if columns > (most := min(COLUMNS_MAX, SUMMARIES_MAX // groups)):
        raise Invalid("study_too_large", f"at most {most} columns fit; choose some with --columns")


def _find_groups(by: str, levels: Levels, study: StudyFacts) -> Asking[CohortGroups]:
    rules, named = study.rules, dict(zip(levels.names, levels.counts, strict=True))
    rest = study.rows - sum(levels.counts)
    if named and levels.rare and is_small(rest, rules.cell_min):
        rest += named.pop(min(named, key=lambda level: named[level]))
    grouping = Grouping(by, tuple(named))
    sites = yield CountSites(grouping)
    least = 1 if rules.allows_site_figures else 2
    if max(sites[:-1], default=0) < least:
        lacking = study.sites_with(by, "absent", "empty")
        raise Invalid(
            "study_column_unfit",
            f"each group of column {quoted(by)} has too few rows or sites to be shown"
            + (f"; it has no values at {listed(lacking)}" if lacking else ""),
        )
    rows = {printed_name(level): count for level, count in named.items()}
    if levels.rare or (rest >= rules.cell_min and sites[-1] >= least):
        rows[OTHER] = rest
    members = {ALL: tuple(range(len(rows))), **{name: (n,) for n, name in enumerate(rows)}}
    return CohortGroups(grouping, members, {ALL: sum(rows.values()), **rows})


@dataclass(frozen=True, slots=True)
class CountSites:
    """The sites with rows in each group."""

    TAG = "CountSites"

    grouping: Grouping

    @property
    def layout(self) -> SumLayout:
        return ((len(self.grouping), 16),)

    def measure(self, rows: SiteRows) -> list[bool]:
        groups = range(len(self.grouping))
        return [*map(bool, rows.add(lambda chunk: np.isin(groups, self.grouping.places(chunk))))]


def _sort_column(
    column: str, is_counted: bool, is_chosen: bool, study: StudyFacts
) -> Asking[tuple[str, Levels]]:
    """A column's kind, and its levels if it has categories."""
    sites, repeats, expected = yield SurveyColumn(column)
    is_numeric = not study.sites_with(column, "text", "date")
    if sites < study.rules.sites_min:
        return "withheld" if sites else "empty", Levels()
    if study.sites_with(column, "date"):
        kind = "date"
    elif not is_counted and (
        _ID_NAME.fullmatch(column) or (expected >= _REPEATS_EXPECTED and not (repeats or is_chosen))
    ):
        kind = "id"
    else:
        may_be_measured = is_numeric and not is_counted
        levels = yield from find_levels(column, study, CODES_MAX if may_be_measured else None)
        has_codes = len(levels.names) + levels.rare // max(2, study.rules.cell_min) <= CODES_MAX
        is_coded = levels.rare < sum(levels.counts) and (has_codes or not is_numeric)
        is_long = not is_coded or len(levels.names) > CODES_MAX
        if is_long and not (is_numeric or is_counted) and study.version > 1:
            yield from warn_of_numerals(column, study)
        if is_coded or (is_counted and not levels.has_too_many):
            return "category", order_levels(levels, column, study)
        kind = "number" if is_numeric else "text"
    if is_counted:
        raise Invalid(
            "study_column_unfit",
            f"column {quoted(column)} has dates or too many values for categories; "
            f"the sites allow {study.rules.levels_max} levels, and fewer in a small cohort",
        )
    return kind, Levels()


@dataclass(frozen=True, slots=True)
class SurveyColumn:
    """Sites with values, sites where they are no serial numbers, and the repeats that chance would
    give among those. Whole numbers that lie close together but never repeat are ids."""

    TAG = "SurveyColumn"

    column: str
    layout: SumLayout = ((3, COUNT_BITS),)

    def measure(self, rows: SiteRows) -> list[int]:
        values, repeats, expected = rows.add(self._survey)
        return [values > 0, repeats > 0, min(expected, _REPEATS_EXPECTED)]

    def _survey(self, chunk: RowChunk) -> list[int]:
        if self.column not in chunk.table.column_names:
            return [0, 0, 0]
        count = len(chunk) - chunk.table[self.column].null_count
        values = np.sort(chunk.numbers(self.column))[:count]
        if not count or (values != np.floor(values)).any() or (values[1:] == values[:-1]).any():
            return [count, count, 0]
        return [count, 0, count * (count - 1) // 2 // (int(values[-1]) - int(values[0]) + 1)]


def _describe(
    column: str,
    kind: str,
    levels: Levels,
    is_measured: bool,
    groups: CohortGroups,
    study: StudyFacts,
) -> Asking[TableRows]:
    is_score = is_measured and kind == "category"
    kind = "number" if is_score else kind
    summary: dict[str, FigureRow] = {name: {"group": name, "kind": kind} for name in groups.members}
    rows: TableRows = {"summary": [*summary.values()]}
    if kind == "withheld":
        return rows
    has_numbers = kind != "id" and not study.sites_with(column, "text", "date")
    (sites, *table), *moments = yield from together(
        CountCells(column, groups.grouping, levels.names).table(),
        *([find_moments(column, groups.grouping)] if has_numbers else []),
    )
    counts = [sum(row[group] for row in table) for group in groups.members[ALL]]
    if is_small(sum(counts), study.rules.cell_min):
        return {"summary": [row | {"kind": "withheld"} for row in rows["summary"]]}
    grouped = _hide_groups(column, groups, counts, sites, study)
    sizes = {name: sum(counts[group] for group in part) for name, part in grouped.shown.items()}
    for name, count in sizes.items():
        summary[name].update(count=count, missing=groups.rows[name] - count)
    if not sizes[ALL]:
        return rows
    if kind == "category":
        cells = grouped.categories(levels.names, table, has_bounds=study.version > 1)
        rows["categories"] = [
            {"level": level, "group": name, **cell, "share": share}
            for level in (cells[ALL] if len(levels.names) <= levels_allowed(study) else ())
            for name in groups.members
            for cell in [cells.get(name, {}).get(level, {})]
            for share in [_divide(cell.get("count"), sizes.get(name))]
        ]
        # The mean of codes is an equation for their counts, so it needs all of them in the open.
        has_numbers &= OTHER not in cells[ALL]
        whole = (name for name in cells if {"count": None} not in cells[name].values())
        grouped = replace(grouped, shown={name: groups.members[name] for name in whole})
    figures: dict[str, FigureRow] = {}
    if is_score:
        figures = yield from grouped.scores(moments[0], table)
    elif has_numbers:
        figures, rows["histograms"] = yield from grouped.numbers(moments[0], kind == "number")
    for name, own in figures.items():
        summary[name].update(own)
    return rows


def _hide_groups(
    column: str, groups: CohortGroups, counts: list[int], sites: list[int], study: StudyFacts
) -> GroupedColumn:
    """A group with few values, or with those of one site, is hidden together with another."""
    places, rules = groups.members[ALL], study.rules
    lone = [group for group in places if sites[group] == 1 and not rules.allows_site_figures]
    mixed = sorted((group for group in places if sites[group] > 1), key=lambda g: counts[g])
    hidden = tuple(pool_small(counts, rules.cell_min, lone and lone + mixed[:1]))
    shown = {name: p for name, p in groups.members.items() if name == ALL or p[0] not in hidden}
    parts = [hidden, *((group,) for group in places if group not in hidden)]
    return GroupedColumn(column, groups.grouping, shown, parts, rules.cell_min)


def _find_differences(
    column: str, kind: str, levels: Levels, study: StudyFacts
) -> Asking[TableRows]:
    if kind not in _COMPARED:
        odd = {}
    elif study.version == 1:
        odd = yield from compare_values(column, levels, study)
    else:
        odd = (yield from compare_columns([column], DataChecks(), study))[column]
    odd |= compare_types(column, study)
    return {"differences": [{"site": site, "difference": odd[site]} for site in sorted(odd)]}


def _compare(
    share: PopulationShare, names: Sequence[str], by: str | None, rows: TableRows
) -> FigureRow:
    """Compare a level with its population, using only counts that the other tables show."""
    (column,) = find_columns(names, [share.column], "the cohort")
    counts = _shown_counts(column, by, rows)
    alike = (level for level in counts if column_key(level) == column_key(share.level))
    spellings = (printed_name(share.level), *alike, share.level.removesuffix(".0"))
    level = next((level for level in spellings if level in counts), None)
    count = counts.get(level, 0 if counts and OTHER not in counts else None)
    sizes = (row.get("count") for row in rows["summary"] if row["column"] == column)
    whole = sum(counts.values()) if column == by else next(sizes)
    seen, expected = _divide(count, whole), share.share / WHOLE
    figures = (column, share.level, count, seen, expected, _divide(seen, expected))
    return dict(zip(TABLES["reference"].split(), figures, strict=True))


def _shown_counts(column: str, by: str | None, rows: TableRows) -> dict[Any, Any]:
    if column == by:
        return {row["group"]: row["rows"] for row in rows["groups"][1:]}
    own = (row for row in rows["categories"] if (row["column"], row["group"]) == (column, ALL))
    return {row["level"]: row.get("count") for row in own}


def _name_cover(column: str, levels: Levels, shown: dict[str, int], study: StudyFacts) -> list[str]:
    """The common level that has joined `OTHER`, if any small count of rare rows still fits."""
    other, least = shown.get(OTHER) or 0, study.rules.cell_min
    return [
        f"In column {in_quotes(column)}, {OTHER} is mostly {in_quotes(level)}."
        for level, count in zip(levels.names, levels.counts, strict=True)
        if least > 2 and printed_name(level) not in shown and other - count < least
        if 2 * least <= other <= min(shown.values())
    ]


def _divide(part: Figure, whole: Figure) -> float | None:
    return float(part) / float(whole) if part is not None and whole else None


def _warn_of_sites(differences: list[FigureRow], study: StudyFacts) -> list[str]:
    odd: dict[str, dict[str, str]] = {}
    for row in differences:
        odd.setdefault(str(row["column"]), {})[str(row["site"])] = str(row["difference"])
    if study.version > 1:
        return word_differences(odd, study, label=None)
    return [
        f"At {in_quotes(site)}, column {in_quotes(column)} {DIFFERENCES[difference]}."
        for column, sites in odd.items()
        for site, difference in sites.items()
    ]


def _warn(rows: TableRows, groups: CohortGroups, left_out: int) -> Iterator[str]:
    for row in rows["summary"]:
        if (row["group"], row["kind"]) == (ALL, "withheld"):
            yield f"Too few sites or rows have values of {in_quotes(row['column'])} to show them."
    if any(row.get("count") is None and row["kind"] != "withheld" for row in rows["summary"]):
        yield (
            "Some groups are hidden: those with too few values, those from one site unless all "
            "sites have --allow-site-figures, and one more to prevent subtraction."
        )
    by = in_quotes(groups.grouping.column)
    if left_out:
        yield f"All tables leave out the rows without a value of {by} ({left_out:,})."
    if OTHER in groups.rows:
        yield (
            f"The group {OTHER} has the rows where {by} is missing or rare, and also the smallest "
            "group if those are too few. Choose groups with --where to avoid that."
        )


def _discloses(settings: DescribeSettings, _rules: DisclosureRules) -> str:
    said = (
        "The other sites see counts, also those that the result hides, and can find single "
        "values near the quartiles. If another study has nearly the same rows as a group of this "
        "one, the difference of the results can show one person."
    )
    if settings.measured:
        said += " The mean of a score can show a small count that another study hides."
    if settings.has_tests:
        said += (
            " For rank tests, they also see each group's sum of ranks, and counts in narrow bins, "
            "which show roughly where single values lie, without their group or site."
        )
    return said


def _choose_checks(settings: DescribeSettings) -> DataChecks:
    """A description is the way to find differences. Only its tests need independent rows."""
    has_tests = isinstance(settings, DescribeSettingsV2) and settings.has_tests
    return DataChecks(columns=(), refuses_differences=False, refuses_repeats=has_tests)


ALGORITHM: Final[Algorithm[DescribeSettings]] = Algorithm(
    StudyKind("describe", 5),
    DescribeSettingsV2,
    make_settings,
    needs,
    conduct,
    LEVEL_STEPS_MAX + QUANTILE_STEPS_MAX + RANK_STEPS_MAX + 4,
    discloses=_discloses,
    options=DescribeOptions,
    checks=_choose_checks,
    title="descriptive statistics",
    repeats=Repeatability.ALWAYS,
    usual_steps=lambda settings: 20 + RANK_STEPS_MAX if settings.has_tests else 20,
)
