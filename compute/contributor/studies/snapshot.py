"""Fixes a site's rows for one study: a copy in chunks, which outlasts the file and the process.

The manifest is written last, so a snapshot is either whole or absent. Call all of this in a thread.
"""

import logging
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, nullcontext, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from shutil import rmtree
from typing import Annotated, Final, cast

import numpy as np
import pyarrow as pa

from compute.contributor.approval.request import UsedData
from compute.contributor.data.changes import hash_version, stamp_place
from compute.contributor.data.mapping import NO_MAPPING, TableMapping
from compute.contributor.data.origin import DataOrigin, has_images
from compute.contributor.data.tables import TableUse
from compute.contributor.studies.cells import StudyCells, select_rows
from compute.contributor.studies.chunks import (
    StoredChunks,
    cut_chunks,
    encode_chunk,
    rows_lost,
    sort_descending,
)
from compute.contributor.studies.conditions import RowFlags
from compute.contributor.studies.derived_sketches import DerivedSketcher
from compute.contributor.studies.identifiers import (
    IdentifierCount,
    RepeatCounter,
    word_repeated,
    word_untold,
)
from compute.contributor.studies.images import ImageSummary, fix_files, open_folder
from compute.contributor.studies.singling import CohortCounter, CohortCounts, find_singling
from compute.contributor.studies.source import hiding_cause, list_offered, map_table, open_source
from compute.contributor.studies.times import TimeColumns, replace_columns
from compute.contributor.studies.used_rows import RowSketcher, RowUse, UsedRows
from compute.contributor.studies.written import (
    derive_written,
    judge_cells,
    note_written_na,
    read_written_cells,
)
from compute.features.api import TableColumns
from compute.features.document import TypedColumn
from compute.studies.cohort import Cohort
from compute.studies.derived.codes import decode_codebooks, encode_codebooks
from compute.studies.derived.conducting import find_checked
from compute.studies.derived.evaluation import as_codes, find_undefined
from compute.studies.derived.fitting import fit_header
from compute.studies.derived.lineage import find_lineage, find_sources
from compute.studies.derived.wording import word_undefined
from compute.studies.regression.terms import ModelTerms
from compute.studies.rows import (
    LABEL_COLUMN,
    CellKind,
    ChunkRunner,
    PaddedNumbers,
    RepeatedIdentifier,
    RowNeeds,
    SiteRows,
    match_column,
)
from compute.studies.rules import DisclosureRules
from p2p_aios.codec import schema
from p2p_aios.codec.limits import Size
from p2p_aios.codec.versions import Since
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid, require
from p2p_aios.system.files import sync_folder, write_new
from p2p_aios.tables.dataset import DataTexts
from p2p_aios.tables.names import column_key, listed
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.scanning import ScannedTable, UntypedTable, open_untyped
from p2p_aios.units import ZERO_HASH, Hash

MANIFEST: Final = "manifest"

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class SnapshotManifest:
    chunks: Annotated[tuple[Hash, ...], Size(1, 1 << 20)]
    columns: DataTexts
    kinds: DataTexts
    incomplete: int
    use: RowUse
    data: UsedData
    """Its columns include those that only choose the rows."""
    cohort: Annotated[CohortCounts | None, Since(4)] = None
    repeated: Annotated[RepeatedIdentifier | None, Since(4)] = None
    codebooks: Annotated[Annotated[str, Size(1, 1 << 28)] | None, Since(5)] = None
    respelled: Annotated[DataTexts, Since(5)] = ()
    types: Annotated[tuple[TypedColumn, ...], Size(0, 1 << 16), Since(6)] = ()
    padded: Annotated[tuple[PaddedNumbers, ...], Size(0, 1 << 16), Since(7)] = ()


@dataclass(frozen=True, slots=True)
class RowSnapshot:
    folder: Path
    manifest: SnapshotManifest

    @property
    def digest(self) -> Hash:
        """This hash would confirm a guess of the rows, so it stays at the site."""
        return sha256(schema.encode(self.manifest))

    @property
    def use(self) -> RowUse:
        return self.manifest.use

    def concerns(self, rules: DisclosureRules) -> list[str]:
        counts = require(self.manifest.cohort, "only a study with an ε has no counts")
        return find_singling(self.use.count, counts, rules, self.use.sketches[0].derived)

    @property
    def paths(self) -> tuple[Path, ...]:
        return tuple(_chunk_path(self.folder, n) for n in range(len(self.manifest.chunks)))

    def rows(self, runner: ChunkRunner | None = None) -> SiteRows:
        manifest, chunks = self.manifest, StoredChunks(self.paths, self.manifest.chunks, runner)
        kinds = zip(manifest.columns, cast(tuple[CellKind, ...], manifest.kinds), strict=True)
        return SiteRows(
            chunks,
            dict(kinds),
            self.use.count,
            manifest.incomplete,
            runner=runner,
            repeated=manifest.repeated,
            codebooks=decode_codebooks(manifest.codebooks or "{}"),
            respelled=manifest.respelled,
            types={column_key(column.name): column.type for column in manifest.types},
            padded=manifest.padded,
        )


def take_snapshot(
    folder: Path,
    origin: DataOrigin,
    reader: KeyPair,
    needs: RowNeeds,
    cohort: Cohort,
    memory: UsedRows,
    on_note: Callable[[str], None] = log.warning,
    terms: ModelTerms = (),
) -> RowSnapshot:
    """The snapshot in this folder, which holds nothing else. It is made if it is not there.

    Raises Invalid, which the submitter may read: `data_unreadable`, and as `StudyCells.check` and
    `open_snapshot`. Raises Unavailable(`data_awaited`) and OSError, which are for the owner.
    """
    if (folder / MANIFEST).exists():
        return open_snapshot(folder)
    rmtree(folder, ignore_errors=True)
    folder.mkdir(0o700, parents=True)
    if needs.privacy:
        manifest = _copy_written(folder, origin, reader, needs, cohort, on_note)
        if manifest.repeated:
            on_note(word_untold(manifest.repeated))
    else:
        manifest = _copy_typed(folder, origin, reader, needs, cohort, memory, on_note, terms)
    snapshot = RowSnapshot(folder, manifest)
    write_new(folder / MANIFEST, snapshot.digest + schema.encode(manifest))
    sync_folder(folder.parent)
    return snapshot


def _copy_written(
    folder: Path,
    origin: DataOrigin,
    reader: KeyPair,
    needs: RowNeeds,
    cohort: Cohort,
    on_note: Callable[[str], None],
) -> SnapshotManifest:
    """The owner is told the size of the whole table, so that no approval depends on a cell."""
    with hiding_cause(origin, stamp_place(origin.place)):
        table = read_written_cells(origin, reader, folder)
        version = hash_version(origin)
    wanted, offered = needs.columns or (), table.column_names
    derived = fit_header(cohort.derived, offered)
    table = derive_written(derived, table)
    known = table.column_names
    names = _match_columns(RowNeeds((*wanted, *cohort.columns), verbatim=True), known)
    if absent := [name for name, own in names.items() if own not in known]:
        raise Invalid("unknown_column", f"column {listed(absent)} is not offered")
    chosen = select_rows(cohort, len(table), lambda t: judge_cells(table, names[t.column], t))
    rows = pa.table({name: table[names[name]] for name in wanted}).filter(chosen)
    digests = _write_chunks(folder, iter([rows]), wanted)
    use = RowUse(len(rows), ZERO_HASH, (RowSketcher(()).finish(),))
    sources = find_sources(derived, [*names.values(), *(column.name for column in derived)])
    read = tuple(match_column(name, offered) for name in sources)
    for note in note_written_na(table.select([name for name in offered if name in read])):
        on_note(note)
    told = UsedData(origin.name, version, read, len(table))
    repeats, kinds = RepeatCounter(offered), ("text",) * len(wanted)
    repeats.add(table, chosen.to_numpy())
    return SnapshotManifest(digests, wanted, kinds, 0, use, told, None, repeats.find_most(offered))


def _copy_typed(
    folder: Path,
    origin: DataOrigin,
    reader: KeyPair,
    needs: RowNeeds,
    cohort: Cohort,
    memory: UsedRows,
    on_note: Callable[[str], None],
    terms: ModelTerms,
) -> SnapshotManifest:
    stamp = stamp_place(origin.place)
    with ExitStack() as stack:
        with hiding_cause(origin, stamp):
            source = open_source(origin, reader, folder)
            times = TimeColumns(stack.enter_context(source), needs)
            table = _scan(times.source, origin, needs, cohort)
            offered = list_offered(origin, table)
        for note in table.notes:
            on_note(note)
        try:
            selection = _RowSelection(table, times, offered, origin, needs, cohort)
        except Invalid:
            with hiding_cause(origin, stamp):
                stack.close()
            raise
        with hiding_cause(origin, stamp), stack.pop_all():
            manifest = selection.write(folder, memory, terms)
    for note in selection.list_notes():
        on_note(note)
    if manifest.repeated:
        on_note(word_repeated(manifest.repeated))
    elif hidden := selection.repeats.find_most(selection.hidden):
        on_note(word_untold(hidden))
    return manifest


def open_snapshot(folder: Path) -> RowSnapshot:
    """Checks all chunks. Raises Invalid(`study_rows_lost`), OSError."""
    with suppress(FileNotFoundError, Invalid):
        data = (folder / MANIFEST).read_bytes()
        snapshot = RowSnapshot(folder, schema.decode(SnapshotManifest, data[32:], len(data)))
        chunks = tuple(sha256(path.read_bytes()) for path in snapshot.paths)
        if data.startswith(snapshot.digest) and chunks == snapshot.manifest.chunks:
            return snapshot
    raise rows_lost()


def check_table(
    path: Path,
    options: TableOptions,
    needs: RowNeeds,
    cohort: Cohort,
    mapping: TableMapping = NO_MAPPING,
) -> tuple[dict[str, CellKind], list[str], list[IdentifierCount]]:
    """The kinds, notes and identifiers of the user's own file.

    Raises as `load_table`, `StudyCells.check`.
    """
    opened = nullcontext(open_folder(path, options)) if has_images(path) else None
    with opened or open_untyped(path, options) as source:
        origin = DataOrigin(path, TableUse(mapping=mapping), "")
        times = TimeColumns(map_table(source, mapping), needs)
        table = _scan(times.source, origin, needs, cohort)
        offered, notes = list_offered(origin, table), list(table.notes)
        try:
            selection = _RowSelection(table, times, offered, origin, needs, cohort)
        except Invalid as fault:
            raise Invalid(fault.code, "; ".join([f"{path}: {fault.message}", *notes])) from None
        repeats = selection.rehearse()
        unnamed = {*offered} - {match_column(name, offered) for name in selection.kinds}
        if (repeated := repeats.find_most(unnamed)) and not needs.privacy:
            notes.append(f"{path}: {word_repeated(repeated)}")
        notes += (f"{path}: {text}" for text in selection.list_notes())
    return selection.kinds, notes, [*map(repeats.count, repeats.columns)]


def _scan(
    source: UntypedTable, origin: DataOrigin, needs: RowNeeds, cohort: Cohort
) -> ScannedTable:
    used = set(map(column_key, (*(needs.columns or ()), *cohort.columns)))
    settled, withheld = (
        set(map(column_key, needs.settled)),
        set(map(column_key, origin.use.left_out)),
    )
    sources = {column_key(name) for column in cohort.derived for name in column.expression.columns}

    def must_be_clear(name: str) -> bool:
        key = column_key(name)
        is_read = key not in settled and (needs.columns is None or key in used)
        return key not in withheld and (is_read or key in sources)

    return ScannedTable(source, must_be_clear)


class _RowSelection:
    """The rows and columns that a study takes from a table."""

    def __init__(
        self,
        table: ScannedTable,
        times: TimeColumns,
        offered: list[str],
        origin: DataOrigin,
        needs: RowNeeds,
        cohort: Cohort,
    ) -> None:
        """Raises as `StudyCells` and its `check`."""
        self._origin, self._needs, self._cohort = origin, needs, cohort
        self._table, self._times, self._offered = table, times, offered
        self.cells = StudyCells(table, offered, cohort.derived, needs)
        self.cells.check(cohort)
        self._names = _match_columns(needs, [*self.cells.kinds])
        if self._names.get(needs.images or "") in [column.name for column in self.cells.derived]:
            raise Invalid("study_column_unfit", "the paths of images cannot be a derived column")
        analysed = [own for own in self._names.values() if own in self.cells.kinds]
        for name in find_checked(self.cells.derived, needs):
            self._names[name] = match_column(name, offered)
        self.kinds = {
            name: self.cells.kinds.get(own, "absent") for name, own in self._names.items()
        }
        books, numeric = self.cells.codebooks, {*map(column_key, needs.numeric)}
        read = {
            own: own for own in self._list_read() if own not in self._names.values()
        } | self._names
        self._books = {name: books[own] for name, own in read.items() if own in books}
        self._numeric = [
            n for n in self._books if self._books[n].codes and column_key(n) in numeric
        ]
        for name in self._numeric:
            self.kinds[name] = "number"
        self._count = self._incomplete = 0
        self.undefined = Counter[str]()
        """For each derived column, the table's rows in which it fails. Only the owner is told."""
        self._counter = CohortCounter(cohort, self.cells, analysed, counts_gaps=not needs.complete)
        self._images = ImageSummary(origin.place)
        self.repeats = RepeatCounter(self._table.types)
        self.hidden = [name for name in self.repeats.columns if name not in self._offered]
        """Identifiers that the owner does not offer. Nothing about them enters the snapshot."""

    def write(self, folder: Path, memory: UsedRows, terms: ModelTerms) -> SnapshotManifest:
        of_used, of_cohort = memory.sketchers(self._offered), memory.sketchers(self._offered)
        of_derived = [DerivedSketcher(self.cells.derived, terms) for _ in of_used]
        parts, needs = self._parts(of_used, of_cohort, of_derived), self._needs
        if needs.descending and self.kinds.get(needs.descending) == "number":
            parts = sort_descending(parts, needs.descending, folder)
        present = [name for name, kind in self.kinds.items() if kind != "absent"]
        digests = _write_chunks(folder, parts, present)
        # A site may also have no rows because it never fills a column.
        emptying = "" if self._count else "\0".join(needs.complete)
        choosing = find_lineage(self.cells.derived, self._cohort.columns)
        condition = Cohort(self._cohort.terms, tuple(choosing))
        selection = sha256(schema.encode(condition) + emptying.encode())
        view = sha256(schema.encode(self._origin.use.mapping) + self._origin.name.encode())
        sketches = tuple(
            replace(used.finish(), derived=derived.finish())
            for used, derived in zip(of_used, of_derived, strict=True)
        )
        with_incomplete = tuple(sketcher.finish() for sketcher in of_cohort)
        use = RowUse(self._count, selection, sketches, view, with_incomplete)
        columns, kinds = tuple(self.kinds), tuple(self.kinds.values())
        used = tuple(self._list_read())
        name, version, images = self._origin.name, hash_version(self._origin), self._images
        told = UsedData(name, version, used, self._count, images.folder, images.classes)
        counts, repeated = self._counter.finish(), self.repeats.find_most(self._offered)
        books = encode_codebooks(self._books) if self._books else None
        twice = tuple(name for name, own in self._names.items() if own in self.cells.respelled)
        manifest = SnapshotManifest(
            digests, columns, kinds, self._incomplete, use, told, counts, repeated, books, twice
        )
        types = self._times.list_types(self._table, self._names)
        return replace(manifest, types=types, padded=self.cells.list_padded())

    def rehearse(self) -> RepeatCounter:
        """Count `undefined` and the offered identifiers, without copying."""
        repeats = RepeatCounter(self._offered)
        if not (repeats.columns or self.cells.derived):
            return repeats
        names = self._list_read(*repeats.columns)
        cells = StudyCells(self._table, names, self.cells.derived, self._needs)
        for typed, rows in cells.parts():
            self._count_undefined(rows)
            is_complete = self._find_complete(self._choose_cells(typed, rows))
            repeats.add(typed, cells.select(self._cohort, rows).to_numpy() & is_complete)
        return repeats

    def list_notes(self) -> list[str]:
        """What only the owner is told, after `write` or `rehearse`."""
        return [*word_undefined(self.undefined), *self.cells.note_lost_na(self._list_read())]

    def _list_read(self, *more: str) -> list[str]:
        """The offered columns that the study reads, for any purpose."""
        sources = (name for column in self.cells.derived for name in column.expression.columns)
        others = (*self._needs.complete, *self._cohort.columns, *sources, *more)
        read = {*self._names.values(), *(match_column(name, self._offered) for name in others)}
        return [name for name in self._offered if name in read]

    def _choose_cells(self, typed: pa.Table, rows: pa.Table) -> pa.Table:
        """The normalised rows, or for a model the table's own cells beside the derived ones."""
        if not self._needs.verbatim:
            return rows
        made = {column.name for column in self.cells.derived} | self.cells.literal
        return pa.table(
            {name: (rows if name in made else typed)[name] for name in rows.column_names}
        )

    def _count_undefined(self, rows: pa.Table) -> None:
        for column in self.cells.derived:
            self.undefined[column.name] += int(find_undefined(column.expression, rows).sum())

    def _parts(
        self,
        of_used: list[RowSketcher],
        of_cohort: list[RowSketcher],
        of_derived: list[DerivedSketcher],
    ) -> Iterator[pa.Table]:
        label = self._find_label()
        parts = zip(self.cells.parts(*self.hidden), self._times.parts(self._offered), strict=False)
        for (typed, rows), (stored, former) in parts:
            source = self._times.prepare(self._choose_cells(typed, rows), stored)
            self._count_undefined(rows)
            columns = {
                name: pa.nulls(len(rows)) if self.kinds[name] == "absent" else source[own]
                for name, own in self._names.items()
            }
            for name in self._numeric:
                columns[name] = as_codes(columns[name].combine_chunks(), self._books[name].codes)
            is_complete = self._find_complete(source)
            is_selected = self._counter.select(rows, is_complete)
            is_used = is_selected & is_complete
            self._count += int(is_used.sum())
            self._incomplete += int(is_selected.sum() - is_used.sum())
            self.repeats.add(typed, is_used)
            merged = replace_columns(self.cells.merge(typed, rows), former)
            for used, cohort, derived in zip(of_used, of_cohort, of_derived, strict=True):
                hashes = used.hash_rows(merged)
                used.add(hashes, is_used)
                cohort.add(hashes, is_selected)
                derived.add(rows, hashes, is_used)
            if label is not None:
                self._images.add_labels(source[label].filter(is_used))
            part, images = pa.table(columns).filter(is_used), self._needs.images
            if images and self.kinds[images] != "absent":
                files = fix_files(part[images], self._origin.place)
                self._images.add_files(files)
                part = part.set_column(part.column_names.index(images), images, files)
            yield part

    def _find_complete(self, source: pa.Table) -> RowFlags:
        is_complete = np.ones(len(source), bool)
        for name in self._needs.complete:
            own = self._names.get(name) or match_column(name, self.cells.kinds)
            if own in self.cells.kinds:
                is_complete &= source[own].is_valid().to_numpy()
        return is_complete

    def _find_label(self) -> str | None:
        """The column whose classes the owner is shown. Any study can read those of a folder."""
        label = self._names.get(self._needs.label or "")
        if label is None and has_images(self._origin.place):
            (label,) = self._origin.use.mapping.common(LABEL_COLUMN)
        return label if label in self.cells.kinds and label in self._names.values() else None


def _match_columns(needs: RowNeeds, offered: list[str]) -> dict[str, str]:
    """From the study's spelling to the table's. A model also finds `first name` as `FirstName`."""
    wanted = offered if needs.columns is None else needs.columns
    names = {name: match_column(name, offered) for name in wanted}
    if needs.verbatim:
        header = TableColumns(pa.table(dict.fromkeys(offered, pa.nulls(0))))
        header.add_spellings(set(map(column_key, wanted)))
        names |= {name: header.spelling(name) or name for name in {*names.values()} - {*offered}}
    return names


def _write_chunks(
    folder: Path, parts: Iterator[pa.Table], names: Sequence[str]
) -> tuple[Hash, ...]:
    digests = []
    for number, chunk in enumerate(cut_chunks(parts)):
        write_new(_chunk_path(folder, number), data := encode_chunk(chunk.select(names)))
        digests.append(sha256(data))
    return tuple(digests)


def _chunk_path(folder: Path, number: int) -> Path:
    return folder / f"{number}.arrow"
