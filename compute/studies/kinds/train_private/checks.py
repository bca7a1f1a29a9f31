"""Compares the schema or the public rows with the user's own files. Real sites report no misfit."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final

import numpy as np
import pyarrow as pa

from compute.export.api import as_table
from compute.features import document as d
from compute.features.api import (
    MISSING_KEYS,
    ScaledColumn,
    TableColumns,
    count_common,
    decode_features,
    doubt_type,
    has_copies,
    hash_rows,
    input_columns,
    without_unfit,
)
from compute.features.cells import class_key, map_cells, read_numbers, read_texts, value_key
from compute.studies.algorithm import DataChecks, StudyFacts, SumQuestion
from compute.studies.descriptive.levels import has_fractions
from compute.studies.kinds.train_private.reading import PrivateReader
from compute.studies.kinds.train_private.settings import (
    START_BYTES_MAX,
    AttachedStart,
    PrivateSettings,
    needs,
    shape_of,
)
from compute.studies.outcomes import known_positive
from compute.studies.own_tables import OwnStudy, OwnTable
from compute.studies.quality.accepting import (
    REPEATED_IDS,
    is_accepted,
    refuse_columns,
    refuse_row_epsilon,
)
from compute.studies.quality.checking import refuse_differences, word_differences
from compute.studies.quality.differences import compare_columns
from compute.studies.quality.zeros import refuse_zeros
from compute.studies.rows import CellKind, RowChunk, SiteRows
from compute.studies.rules import DisclosureRules
from compute.studies.spelling import split_zeros
from compute.studies.training.doubts import doubt_features
from compute.studies.training.own_rows import OneChunk
from compute.studies.training.own_spellings import note_merged_cells
from compute.studies.training.shortcuts import judge_shortcuts
from compute.studies.training.summing import answer_all
from compute.studies.training.table import CodedRows, PooledTable
from compute.studies.training.twins import has_twins, refuse_twins
from p2p_aios.codec.schema import decode
from p2p_aios.errors import Invalid
from p2p_aios.progress import ProgressEvent
from p2p_aios.tables.names import column_key, listed, quoted

UNFIT_SHARE: Final = 0.1
"""Public rows usually lack some rare categories, which needs no note."""


def check(study: OwnStudy[PrivateSettings]) -> None:
    """Raises Invalid: `wish_malformed`, `sites_differ`, `persons_repeated`, as `_check_values`."""
    start = decode(AttachedStart, study.attachment, START_BYTES_MAX)
    option = "--public" if start.weights else "--schema"
    features = decode_features(start.features)
    reader = PrivateReader(study.settings, features, logs_misfits=False)
    notes = [*_check_declared(features, option, study), *_check_positive(features)]
    notes += doubt_features(features)
    for file in study.tables:
        _check_values(features, file, bool(start.weights))
        merged = note_merged_cells(features, file.read_written())
        notes += (f"{file.site}: {note}" for note in merged)
    _check_zeros(features, study)
    for note in [*notes, *_compare_files(reader, study.tables, study.accepted)]:
        study.tell(ProgressEvent("note", note))
    if (public := study.options.get("public")) is not None:
        for table in study.tables:
            _check_public(
                as_table(public), table.site, table.read(), needs(study.settings).complete
            )


def _check_values(features: d.FeaturesDocument, file: OwnTable, has_public: bool) -> None:
    """Refuse values that the model would merge, and zones unlike those of the public rows."""
    written = TableColumns(file.read_written())
    for use in (features.label, *features.features):
        (cells,), is_label = written.require([use.name]), use is features.label
        is_listed = isinstance(use, d.ClassLabel | d.CategoryFeature) and not use.is_literal
        if is_listed and has_twins(cells, is_label):
            raise refuse_twins(use.name, is_label)
        if isinstance(use, d.DateFeature) and has_public:
            for why in doubt_type(features, use, cells):
                raise Invalid("study_column_unfit", f"{file.site}: {why}")


def _check_zeros(features: d.FeaturesDocument, study: OwnStudy[PrivateSettings]) -> None:
    """Refuse a class or category that one file writes as 1.1, and another as 1.10."""
    for use in (features.label, *features.features):
        if not isinstance(use, d.ClassLabel | d.CategoryFeature) or use.is_literal:
            continue
        if not has_fractions(_values_of(use)) or is_accepted(use.name, study.accepted):
            continue
        columns = (TableColumns(file.read_written()).require([use.name]) for file in study.tables)
        spellings = {split_zeros(text) for (cells,) in columns for text in read_texts(cells).texts}
        if len(dict(spellings)) < len(spellings):
            raise refuse_zeros(use.name, "rename one with --recode")


def _check_public(public: pa.Table, site: str, own: pa.Table, used: Sequence[str]) -> None:
    """Raises Invalid(`wish_malformed`) if they share more rows than chance explains."""
    unused = {*map(column_key, public.column_names)} - {*map(column_key, used)}
    rows, private = hash_rows([public, own], unused)
    if has_copies(private, rows) or np.array_equal(np.sort(rows), np.sort(private)):
        why = f"{count_common(rows, private):,} of the {len(rows):,} rows of --public are rows of "
        raise Invalid("wish_malformed", f"{why}{quoted(site)}; no ε would protect them")


def _check_declared(
    features: d.FeaturesDocument, option: str, study: OwnStudy[PrivateSettings]
) -> Iterator[str]:
    tables = {file.site: TableColumns(file.read_written()) for file in study.tables}
    for use in (features.label, *features.features):
        counts = {site: _count_unfit(use, *own.require([use.name])) for site, own in tables.items()}
        sites = [site for site, (unfit, filled) in counts.items() if unfit > UNFIT_SHARE * filled]
        if not sites:
            continue
        unfit, filled = np.sum([counts[site] for site in sites], 0)
        why = f"{unfit:,} of {filled:,} values of {quoted(use.name)} in {listed(sites)} "
        if isinstance(use, ScaledColumn):
            why += "cannot be read (--epsilon guesses no format: see --decimal and --day-first)"
        else:
            why += f"are not among those of {option} ({listed(_values_of(use))})"
        if all(unfit == filled for unfit, filled in counts.values()):
            raise Invalid("wish_malformed", why)
        if len(sites) < len(tables) and not is_accepted(use.name, study.accepted):
            raise refuse_columns([use.name], [f"{why}, so the training would lack them."])
        yield f"{why}; the training goes on without these values"


def _check_positive(features: d.FeaturesDocument) -> Iterator[str]:
    classes = features.label.classes if isinstance(features.label, d.ClassLabel) else ()
    if len(classes) == 2 and not features.decision and known_positive(classes) != classes[1]:
        other, positive = map(quoted, classes)
        yield f"the positive class is {positive}; for the other, give --positive {other}"


def _compare_files(
    reader: PrivateReader, files: Sequence[OwnTable], accepted: tuple[str, ...]
) -> Iterator[str]:
    """Run the checks of exact studies, here. Nothing of that enters the result."""
    features = reader.features
    uses = (features.label, *features.features)
    numbers = {use.name: use for use in uses if isinstance(use, d.NumberFeature | d.NumberLabel)}
    sites, coded = [], []
    for place, file in enumerate(files):
        with file.open_rows() as rows:
            table = pa.concat_tables(rows.chunks.map(partial(_read_numbers, numbers)))
            coded.append(reader.read(rows))
        sites.append(SiteRows(OneChunk(table), {}, rows.count, 0, place))
        if rows.repeated:
            said = f"the identifier {quoted(rows.repeated.column)} repeats in {quoted(file.site)}"
            if REPEATED_IDS not in accepted:
                raise refuse_row_epsilon(said)
            yield f"{said}; the ε holds for a row, and protects a person with several rows less"

    def add_sites(question: SumQuestion) -> list[int]:
        return [sum(values) for values in zip(*map(question.measure, sites), strict=True)]

    kind: tuple[CellKind, ...] = ("number",)
    kinds = dict.fromkeys(numbers, kind * len(files))
    names, rules = tuple(file.site for file in files), DisclosureRules(allows_two_sites=True)
    total = sum(rows.count for rows in sites)
    study = StudyFacts(names, (), rules, b"", total, 0, kinds, accepted=accepted)
    odd = answer_all(compare_columns(list(numbers), DataChecks(), study), add_sites)
    checks = DataChecks(label=features.label.name)
    if refusal := refuse_differences(odd, checks, study):
        raise refusal
    yield from word_differences(odd, study, features.label.name)
    if count := sum(len(own.labels) for own in coded):
        shape = shape_of(features, reader.settings.counts)
        pooled = PooledTable(*shape, input_columns(features), (), count, (), 1)
        filled = sum(len(own.labels) > 0 for own in coded)
        judging = judge_shortcuts(_CodedFiles(features, pooled, coded), filled)
        yield from answer_all(judging, add_sites).warnings


@dataclass(frozen=True, slots=True)
class _CodedFiles:
    """A `CodedTable` whose rows are all in this process."""

    features: d.FeaturesDocument
    table: PooledTable
    sites: Sequence[CodedRows]

    def read(self, rows: SiteRows) -> CodedRows:
        return self.sites[rows.site]

    def groups(self, _rows: SiteRows) -> None:
        return None


def _read_numbers(uses: Mapping[str, ScaledColumn], chunk: RowChunk) -> pa.Table:
    columns = {}
    for name, use in uses.items():
        cells, _ = without_unfit(use, chunk.table[name], MISSING_KEYS)
        columns[name] = read_numbers(cells, MISSING_KEYS)
    return pa.table(columns)


def _count_unfit(use: object, cells: pa.ChunkedArray) -> tuple[int, int]:
    """The filled cells that a site would not recognise, and all filled cells."""
    filled = cells.filter(map_cells(cells, lambda text: value_key(text) in MISSING_KEYS) == 0)
    if isinstance(use, ScaledColumn):
        return without_unfit(use, filled, ())[0].null_count, len(filled)
    key = class_key if isinstance(use, d.ClassLabel) else value_key
    known = {*map(key, _values_of(use))}
    return int(map_cells(filled, lambda text: key(text) not in known).sum()), len(filled)


def _values_of(use: object) -> tuple[str, ...]:
    assert isinstance(use, d.ClassLabel | d.CategoryFeature)
    return use.classes if isinstance(use, d.ClassLabel) else use.categories
