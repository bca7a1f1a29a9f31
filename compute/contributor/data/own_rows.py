"""What a contributor holds: a table, arrays or a dataset. Each task takes its own rows from it."""

import logging
from collections import OrderedDict
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final, Protocol

import trio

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
from p2p_aios.codec.cid import format_cid
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.documents import FileMalformed
from p2p_aios.errors import AiosError, Invalid, Unavailable
from p2p_aios.tables.names import default_name, find_columns
from p2p_aios.types.fairness import FairnessTerms, columns_of
from p2p_aios.types.model import ModelSpec
from p2p_aios.units import Cid

if TYPE_CHECKING:
    from compute.contributor.data.task_rows import AppliedRows
    from compute.features.document import FeaturesDocument
    from p2p_aios.tables.reader import LoadedTable

TASK_BYTES_MAX: Final = 2 << 30
"""Memory for the rows that were made for tasks, all together. Submitters choose their width."""
KEPT_MAX: Final = 4
"""Number of features documents whose rows are kept."""

log = logging.getLogger(__name__)


class _Holding(Protocol):
    def apply(self, document: "FeaturesDocument", is_protected: bool) -> "AppliedRows": ...


class OwnRows:
    """The `RowSource` of a contributor. Only one thread at a time may use it."""

    def __init__(
        self,
        holding: _Holding,
        count: int,
        plain: LocalData | Invalid,
        bytes_max: int,
        made_with: Cid | None = None,
    ) -> None:
        """plain: the rows for work without features, or why there are none. made_with: the
        document that has made the rows, if they are finished."""
        self.count = count
        """Number of its rows, with or without a label."""
        self.without_features = plain
        self._holding = holding
        self._made_with = made_with
        # A training copies the rows.
        self._bytes_max = min(TASK_BYTES_MAX, bytes_max // 2)
        self._kept: OrderedDict[tuple[Cid, bool], LocalData] = OrderedDict()

    def plain(self) -> LocalData:
        """Raises Invalid(`features_needed`)."""
        if isinstance(self.without_features, Invalid):
            why = self.without_features.message
            raise Invalid("features_needed", f"this data serves only tasks with features: {why}")
        return self.without_features

    def for_model(
        self,
        features: bytes,
        model: ModelSpec,
        *,
        is_protected: bool,
        groups: FairnessTerms | None = None,
    ) -> LocalData:
        """Raises Invalid: `features_misfit`, and as `decode_features` and `for_document`."""
        from compute.features.document import decode_features
        from compute.features.model_fit import check_features_fit

        document = decode_features(features)
        check_features_fit(document, model)
        # Otherwise the training would fail just if some row is in a group that the task lacks.
        if groups not in (None, document.fairness):
            raise Invalid("features_misfit", "the task's features have other groups than the task")
        if groups is None and self._made_with is None:
            document = replace(document, fairness=None)
        return self.for_document(document, is_protected=is_protected)

    def for_document(self, document: "FeaturesDocument", *, is_protected: bool) -> LocalData:
        """Raises Invalid: `data_too_large`, `protection_impossible`, and as the functions of
        `task_rows`. Raises Unavailable(`data_unreadable`) if a dataset cannot be read again."""
        from compute.contributor.data.task_rows import check_labels
        from compute.features.model_fit import check_features_protectable

        if is_protected:
            check_features_protectable(document)
        key = (document.cid, is_protected)
        if key not in self._kept:
            self._make_room(
                bytes_of(self.count, document.width + 2 * len(columns_of(document.fairness)))
            )
            applied = self._holding.apply(document, is_protected)
            for note in applied.notes:
                log.warning("%s", note)
            check_labels(document, applied.labelled, applied.unknown)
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

    def _make_room(self, size: int) -> None:
        if size > self._bytes_max:
            raise Invalid(
                "data_too_large",
                f"with these features, {self.count:,} rows need {size / (1 << 30):.2f} GiB; the "
                f"limit is {TASK_BYTES_MAX >> 30} GiB, and half of --memory",
            )
        while len(self._kept) >= KEPT_MAX or self._bytes_max < size + sum(
            bytes_of(*rows.x.shape) for rows in self._kept.values()
        ):
            self._kept.popitem(last=False)


async def open_rows(origin: DataOrigin, reader: KeyPair) -> OwnRows:
    """Read the data. That of a dataset is never written to a disk.

    reader: key of the contributor. It opens its own datasets, and those that were granted to it.

    Raises as `read_prepared`, `load_file`, `find_key`, and `dataset_reader.read_dataset`.
    """
    place = origin.place
    if isinstance(place, Path) and not place.is_dir():
        opener = _open_arrays if is_arrays(place) else _open_table
        return await trio.to_thread.run_sync(opener, place, origin)
    order = await order_reading(origin, reader)
    form = await describe_dataset(order, reader)
    plain: LocalData | Invalid = _unlabelled()
    if origin.use.label:
        try:
            plain = await read_plain(order, reader)
        except Invalid as fault:
            plain = _unless_fatal(fault)
    holding = _HeldDataset(order, reader, form.features, form.label)
    return OwnRows(holding, form.rows, plain, origin.bytes_max)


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
    loaded: "LoadedTable" = field(repr=False)
    usable: list[str]
    label: str

    def apply(self, document: "FeaturesDocument", is_protected: bool) -> "AppliedRows":
        from compute.contributor.data.task_rows import apply_features, choose_columns

        table = self.loaded.table.select(choose_columns(self.usable, self.label, document))
        return apply_features(document, table, self.loaded.where, is_protected=is_protected)


def _open_table(path: Path, origin: DataOrigin) -> OwnRows:
    from compute.contributor.data.file_rows import load_file, plain_rows

    use = origin.use
    loaded, features = load_file(path, use, origin.reading)
    for note in loaded.notes:
        log.warning("%s", note)
    label = loaded.find(use.label)[0] if use.label else ""
    plain: LocalData | Invalid
    try:
        plain = plain_rows(loaded, features, use, origin.bytes_max)
    except Invalid as fault:
        plain = _unless_fatal(fault)
    holding = _HeldTable(loaded, [*features, label] if label else features, label)
    return OwnRows(holding, loaded.table.num_rows, plain, origin.bytes_max)


@dataclass(frozen=True, slots=True)
class _HeldArrays:
    path: Path
    rows: LocalData
    made_with: Cid | None
    use: TableUse

    def apply(self, document: "FeaturesDocument", is_protected: bool) -> "AppliedRows":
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
        apply = partial(apply_features, locate=self._locate, is_protected=is_protected)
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
    return OwnRows(holding, len(rows.y), plain, origin.bytes_max, made_with)


@dataclass(frozen=True, slots=True)
class _HeldDataset:
    """It may come from a stranger. So a sandbox parses it again for each document."""

    order: ReadingOrder
    reader: KeyPair = field(repr=False)
    features: tuple[str, ...]
    label: str

    def apply(self, document: "FeaturesDocument", is_protected: bool) -> "AppliedRows":
        from compute.contributor.data.task_rows import AppliedRows, choose_columns

        usable = [*self.features, self.label] if self.label else self.features
        columns = choose_columns(usable, self.label, document)
        try:
            data, counts = trio.run(
                read_with_features, self.order, self.reader, document, columns, is_protected
            )
        except Invalid:
            raise
        except AiosError as fault:
            # The node gets this message. And a damaged dataset must not end the contributor.
            raise Unavailable("data_unreadable", "the contributor cannot read its data") from fault
        return AppliedRows(data, counts.labelled, counts.unknown, counts.notes)


def _unlabelled() -> Invalid:
    return Invalid("data_malformed", "name the column with the classes with --label")


def _unless_fatal(fault: Invalid) -> Invalid:
    """Texts and empty cells are no fault for a task with features."""
    if fault.code != "data_malformed":
        raise fault
    return fault.again()
