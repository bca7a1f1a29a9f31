"""What a contributor holds: a table, arrays or a dataset. Each task takes its own rows from it."""

import logging
from collections import OrderedDict
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final, Protocol

import trio

from compute.contributor.data.changes import DataReading, hash_version, stamp_place
from compute.contributor.data.origin import (
    DataOrigin,
    ReadingOrder,
    describe_dataset,
    is_arrays,
    order_reading,
    read_plain,
    read_with_features,
    shorten_names,
)
from compute.contributor.data.row_memory import bytes_of
from compute.contributor.data.tables import TableUse
from compute.models.local_data import LocalData, checked_data, read_prepared
from compute.privacy.accounts import DataNames, name_cids, name_place
from p2p_aios.codec.cid import format_cid
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.documents import FileMalformed
from p2p_aios.errors import AiosError, Invalid, Trait, Unavailable
from p2p_aios.system.refusal import reason
from p2p_aios.tables.names import default_name, find_columns, listed
from p2p_aios.types.fairness import FairnessTerms, columns_of
from p2p_aios.types.model import ModelSpec, count_classes
from p2p_aios.units import ZERO_HASH, Cid

if TYPE_CHECKING:
    from compute.contributor.data.file_rows import WrittenTable
    from compute.contributor.data.task_rows import AppliedRows
    from compute.features.document import FeaturesDocument
    from p2p_aios.tables.reader import LoadedTable

TASK_BYTES_MAX: Final = 2 << 30
"""Memory for the rows that were made for tasks, all together. Submitters choose their width."""
KEPT_MAX: Final = 4
"""Number of features documents whose rows are kept."""

log = logging.getLogger(__name__)


class _Holding(Protocol):
    def apply(
        self, document: "FeaturesDocument", is_protected: bool, is_strict: bool
    ) -> "AppliedRows": ...


@dataclass(frozen=True, slots=True)
class _Outline:
    """What is known of a table without a look at a row."""

    rows: int
    features: Sequence[str]
    label: str
    classes: Sequence[str]
    """Those that the owner has named."""


class OwnRows:
    """The `RowSource` of a contributor. Only one thread at a time may use it."""

    def __init__(
        self,
        holding: _Holding,
        count: int,
        plain: LocalData | Invalid,
        bytes_max: int,
        names: DataNames,
        outline: _Outline | None = None,
        made_with: Cid | None = None,
    ) -> None:
        """plain: the rows for work without features, or why there are none. outline: None for
        arrays. made_with: the document that has made the rows, if they are finished."""
        self.names = names
        self.reading: DataReading | None = None
        self.version = ZERO_HASH
        self._outline = outline
        self.count = count
        """Number of its rows, with or without a label."""
        self.without_features = plain
        self._holding = holding
        self._made_with = made_with
        # A training copies the rows.
        self._bytes_max = min(TASK_BYTES_MAX, bytes_max // 2)
        self._kept: OrderedDict[tuple[Cid, bool, bool], LocalData] = OrderedDict()

    def read_again(self, *, is_thorough: bool) -> "OwnRows":
        """The data as it is now: these rows, if `DataReading.is_current`. Call it in a thread.

        Raises as `reading_quietly`.
        """
        if (reading := self.reading) is None:
            return self
        with reading_quietly(reading.origin):
            if reading.is_current(self.names, is_thorough=is_thorough):
                return self
            self._kept.clear()
            return trio.run(partial(open_rows, is_strict=True), reading.origin, reading.reader)

    def list_columns(self, features: bytes | None) -> Sequence[str]:
        """Those that a task reads. Raises as `decode_features` and `choose_columns`."""
        from compute.contributor.data.task_rows import choose_columns
        from compute.features.api import decode_features

        if (outline := self._outline) is None:
            return "y", "x"
        names = list(filter(None, (outline.label, *outline.features)))
        if features is None:
            return names
        document = decode_features(features)
        try:
            return choose_columns(names, outline.label, document)
        except Invalid:  # Only mitigation needs the sensitive columns.
            return choose_columns(names, outline.label, replace(document, fairness=None))

    def plain(self) -> LocalData:
        """Raises Invalid(`features_needed`)."""
        if isinstance(self.without_features, Invalid):
            raise _features_needed(self.without_features)
        return self.without_features

    def warn_of_notation(self) -> None:
        """For an owner who expects strict work: before it has cost anything."""
        held = self._holding
        if not isinstance(held, _HeldTable) or held.loaded is None:
            return
        if names := held.written.find_misread(held.loaded):
            log.warning(
                "%s: numbers or dates in %s are read by tasks whose features have their notation. "
                "Under a budget or a guarantee, other tasks need them as 1234.5 and 2024-12-31; "
                "1,5 needs --decimal, and 01/02/2024 needs --day-first or --month-first",
                held.loaded.path,
                listed(names),
            )

    def strictly_plain(self, model: ModelSpec) -> LocalData:
        """As with features that take each column as it is. So no cell makes a table unfit, and no
        label changes the number of another. Raises as `plain` and `for_document`."""
        from compute.features.document import (
            FIRST_VERSION,
            ClassLabel,
            FeaturesDocument,
            NumberFeature,
        )

        if (outline := self._outline) is None:
            return self.plain()
        if not outline.label:
            raise _features_needed(_unlabelled())
        classes = tuple(outline.classes) or tuple(map(str, range(max(2, count_classes(model)))))
        numbers = tuple(NumberFeature(name, "0", "1", False) for name in outline.features)
        document = FeaturesDocument(
            FIRST_VERSION, ClassLabel(outline.label, classes), numbers, (), 127
        )
        return self.for_document(document, is_protected=True, is_strict=True)

    def for_model(
        self,
        features: bytes,
        model: ModelSpec,
        *,
        is_protected: bool,
        groups: FairnessTerms | None = None,
        is_strict: bool = False,
    ) -> LocalData:
        """Raises Invalid: `features_misfit`, and as `decode_features` and `for_document`."""
        from compute.features.api import check_features_fit, decode_features

        document = decode_features(features)
        check_features_fit(document, model)
        # Otherwise the training would fail just if some row is in a group that the task lacks.
        if groups not in (None, document.fairness):
            raise Invalid("features_misfit", "the task's features have other groups than the task")
        if groups is None and self._made_with is None:
            document = replace(document, fairness=None)
        return self.for_document(document, is_protected=is_protected, is_strict=is_strict)

    def for_document(
        self, document: "FeaturesDocument", *, is_protected: bool, is_strict: bool = False
    ) -> LocalData:
        """Raises Invalid: `data_too_large`, `protection_impossible`, and as the functions of
        `task_rows`. Raises Unavailable(`data_unreadable`) if a dataset cannot be read again."""
        from compute.contributor.data.task_rows import check_labels
        from compute.features.api import check_features_protectable

        if is_protected:
            check_features_protectable(document)
        key = (document.cid, is_protected, is_strict)
        if key not in self._kept:
            rows = self.count if self._outline is None else self._outline.rows
            self._make_room(rows, document.width + 2 * len(columns_of(document.fairness)))
            applied = self._holding.apply(document, is_protected, is_strict)
            for note in applied.notes:
                log.warning("%s", note)
            if not is_strict:
                check_labels(document, applied.labelled, applied.unknown)
            elif blank := rows - applied.labelled + applied.unknown:
                log.warning("%d of %d rows have no known label, and count as blank", blank, rows)
            self._kept[key] = applied.data
            columns = shorten_names([feature.name for feature in document.features])
            log.info(
                "the features %s predict %r from %s",
                format_cid(key[0]),
                document.label.name,
                columns,
            )
        self._kept.move_to_end(key)
        return self._kept[key]

    def _make_room(self, count: int, width: int) -> None:
        if (size := bytes_of(count, width)) > self._bytes_max:
            raise Invalid(
                "data_too_large",
                f"with these features, {count:,} rows need {size / (1 << 30):.2f} GiB; the "
                f"limit is {TASK_BYTES_MAX >> 30} GiB, and half of --memory",
            )
        while len(self._kept) >= KEPT_MAX or self._bytes_max < size + sum(
            bytes_of(*rows.x.shape) for rows in self._kept.values()
        ):
            self._kept.popitem(last=False)


@contextmanager
def reading_quietly(origin: DataOrigin) -> Iterator[None]:
    """Raises Invalid(`data_unreadable`), and Unavailable(`data_awaited`) if a node or a grant may
    still come. Only the log gets the cause, which may name a cell."""
    try:
        yield
        return
    except OSError as error:
        why = reason(error)
    except AiosError as fault:
        is_remote = not isinstance(origin.place, Path)
        if is_remote and (isinstance(fault, Unavailable) or fault.has(Trait.EARLY)):
            raise Unavailable("data_awaited", fault.message) from None
        why = fault.message
    log.warning("the table %s cannot be read: %s", origin.name, why)
    raise Invalid("data_unreadable", "the contributor cannot read its data")


async def open_rows(origin: DataOrigin, reader: KeyPair, *, is_strict: bool = False) -> OwnRows:
    """Read the data. That of a dataset is never written to a disk.

    reader: key of the contributor. It opens its own datasets, and those that were granted to it.
    is_strict: whether a table that serves only strict work is enough.

    Raises as `read_prepared`, `load_usually`, `find_key`, and `dataset_reader.read_dataset`.
    """
    place = origin.place
    reading = DataReading(origin, reader, stamp_place(place))
    if isinstance(place, Path) and not place.is_dir():
        opener = _open_arrays if is_arrays(place) else partial(_open_table, is_strict=is_strict)
        rows = await trio.to_thread.run_sync(opener, place, origin)
    else:
        rows = await _open_dataset(origin, reader)
    rows.reading, rows.version = reading, await trio.to_thread.run_sync(hash_version, origin)
    return rows


async def _open_dataset(origin: DataOrigin, reader: KeyPair) -> OwnRows:
    order = await order_reading(origin, reader)
    form = await describe_dataset(order, reader)
    plain: LocalData | Invalid = _unlabelled()
    if origin.use.label:
        try:
            plain = await read_plain(order, reader)
        except Invalid as fault:
            plain = _unless_fatal(fault)
    holding = _HeldDataset(order, reader, form.features, form.label)
    names = name_place(origin.place) | name_cids(form.first_chunks)
    outline = _Outline(form.rows, form.features, form.label, origin.use.classes)
    return OwnRows(holding, form.rows, plain, origin.bytes_max, names, outline)


async def load_data(origin: DataOrigin, reader: KeyPair) -> LocalData:
    """The rows as they are, without features. Raises Invalid(`data_malformed`); as `open_rows`."""
    place = origin.place
    if not isinstance(place, Path) or place.is_dir():
        return await read_plain(await order_reading(origin, reader), reader)
    plain = (await open_rows(origin, reader)).without_features
    if isinstance(plain, Invalid):
        raise plain
    return plain


@dataclass(frozen=True, slots=True)
class _HeldTable:
    loaded: "LoadedTable | None" = field(repr=False)
    """None if the usual reader refuses the file."""
    features: list[str]
    label: str
    written: "WrittenTable"

    def apply(
        self, document: "FeaturesDocument", is_protected: bool, is_strict: bool
    ) -> "AppliedRows":
        from compute.contributor.data.task_rows import apply_features, choose_columns
        from compute.features.api import inputs_of
        from p2p_aios.tables.codebooks import merge_unknown

        # An answer such as 3.50 must not become a number.
        is_written = is_strict or bool(inputs_of(document).texts)
        if (loaded := self.written.loaded if is_written else self.loaded) is None:
            raise _only_strict()
        features = self.written.features if is_written else self.features
        names = choose_columns(
            [*features, self.label] if self.label else features, self.label, document
        )
        written, notes = self.written.for_document(document), list[str]()
        table = written.select(names) if is_written else written.restore_codes(loaded, names)
        table = merge_unknown(table, loaded.codebooks, inputs_of(document).purpose.levels, notes)
        applied = apply_features(
            document, table, loaded.where, is_protected=is_protected, is_strict=is_strict
        )
        return replace(applied, notes=(*notes, *applied.notes))


def _open_table(path: Path, origin: DataOrigin, *, is_strict: bool) -> OwnRows:
    """Strict work takes nothing from the usual reading but the names of its privacy account."""
    from compute.contributor.data import file_rows

    use = origin.use
    written = file_rows.load_strictly(path, use, origin.reading)
    label = written.loaded.find(use.label)[0] if use.label else ""
    plain: LocalData | Invalid = _only_strict()
    try:
        loaded, features = file_rows.load_usually(path, use, origin.reading)
    except Invalid as fault:
        if not is_strict:
            raise
        notes = (*written.loaded.notes, f"{fault.message}; until then, {_only_strict().message}")
        holding = _HeldTable(None, [], label, written)
        names = file_rows.name_ambiguous(path, use, origin.reading)
    else:
        holding = _HeldTable(loaded, features, label, written)
        names = file_rows.name_loaded(loaded, use, origin.reading)
        # A task may read such a column by a notation. `apply_features` notes what it cannot read.
        notes = tuple(note for note in loaded.notes if "so the column is text" not in note)
        try:
            plain = file_rows.plain_rows(loaded, features, use, origin.bytes_max)
        except Invalid as fault:
            plain = fault.again() if is_strict else _unless_fatal(fault)
    if use.mapping.columns:
        from compute.contributor.studies.source import name_file

        names |= name_file(path, origin.unmapped())
    for note in notes:
        log.warning("%s", note)
    outline = _Outline(written.loaded.table.num_rows, written.features, label, use.classes)
    return OwnRows(
        holding, outline.rows, plain, origin.bytes_max, name_place(path) | names, outline
    )


def _only_strict() -> Invalid:
    return Invalid("data_unreadable", "the data serves only work under a budget or a guarantee")


@dataclass(frozen=True, slots=True)
class _HeldArrays:
    path: Path
    rows: LocalData
    made_with: Cid | None
    use: TableUse

    def apply(
        self, document: "FeaturesDocument", is_protected: bool, is_strict: bool
    ) -> "AppliedRows":
        """Rows that were made with features serve only these. Others are a table without names."""
        import pyarrow as pa

        from compute.contributor.data.task_rows import AppliedRows, apply_features, choose_columns
        from compute.features.document import VectorFeature

        x, y = self.rows.x, self.rows.y
        if self.made_with == document.cid:
            if (self.rows.groups is None) != (document.fairness is None):
                raise self._differs()
            return AppliedRows(self.rows, len(y), 0, ())
        if self.made_with is not None or document.label.name != "y":
            raise self._differs()
        apply = partial(
            apply_features, locate=self._locate, is_protected=is_protected, is_strict=is_strict
        )
        match document.features:
            case (VectorFeature(size=size),):
                if size != x.shape[1] or self.use.left_out or document.fairness:
                    raise self._differs()
                return apply(replace(document, features=()), pa.table({"y": y}), inputs=x)
        columns = {default_name(place): column for place, column in enumerate(x.T)}
        left_out = find_columns(list(columns), self.use.left_out, self.path)
        usable = [*(name for name in columns if name not in left_out), "y"]
        table = pa.table(columns | {"y": y})
        return apply(document, table.select(choose_columns(usable, "y", document)))

    def _locate(self, row: int, column: str) -> str:
        return f"{self.path}, row {row + 1} of {column!r}"

    def _differs(self) -> Invalid:
        return Invalid(
            "features_differ",
            f"the rows in {self.path} were not made with these features; use the table itself",
        )


def _open_arrays(path: Path, origin: DataOrigin) -> OwnRows:
    rows, made_with = read_prepared(path)
    plain: LocalData | Invalid
    try:
        plain = checked_data(rows.x, rows.y)
    except FileMalformed as fault:
        plain = Invalid("data_malformed", f"{path}: {fault}")
    holding = _HeldArrays(path, rows, made_with, origin.use)
    return OwnRows(holding, len(rows.y), plain, origin.bytes_max, name_place(path), None, made_with)


@dataclass(frozen=True, slots=True)
class _HeldDataset:
    """It may come from a stranger. So a sandbox parses it again for each document."""

    order: ReadingOrder
    reader: KeyPair = field(repr=False)
    features: tuple[str, ...]
    label: str

    def apply(
        self, document: "FeaturesDocument", is_protected: bool, is_strict: bool
    ) -> "AppliedRows":
        from compute.contributor.data.task_rows import AppliedRows, choose_columns

        usable = [*self.features, self.label] if self.label else self.features
        columns = choose_columns(usable, self.label, document)
        try:
            data, counts = trio.run(
                read_with_features,
                self.order,
                self.reader,
                document,
                columns,
                is_protected,
                is_strict,
            )
        except Invalid:
            raise
        except AiosError as fault:
            # The node gets this message. And a damaged dataset must not end the contributor.
            raise Unavailable("data_unreadable", "the contributor cannot read its data") from fault
        return AppliedRows(data, counts.labelled, counts.unknown, counts.notes)


def _features_needed(why: Invalid) -> Invalid:
    return Invalid("features_needed", f"this data serves only tasks with features: {why.message}")


def _unlabelled() -> Invalid:
    return Invalid("data_malformed", "name the column with the classes with --label")


def _unless_fatal(fault: Invalid) -> Invalid:
    """Texts and empty cells are no fault for a task with features."""
    if fault.code != "data_malformed":
        raise fault
    return fault.again()
