"""Where the data of a contributor is, and how another process reads a dataset for it."""

import logging
import zipfile
from collections.abc import Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass, field, replace
from pathlib import Path
from textwrap import shorten
from typing import TYPE_CHECKING, Annotated, Final, TypeGuard

import numpy as np
import trio

from compute.contributor.data.mapping import NO_MAPPING
from compute.contributor.data.row_memory import default_limit, map_rows
from compute.contributor.data.tables import (
    NAMING_CHUNKS_MAX,
    AppliedCounts,
    FeaturesUse,
    TableUse,
    find_unscaled,
)
from compute.images.folders import is_image_folder
from compute.models.local_data import LocalData, checked_data
from p2p_aios.codec import schema
from p2p_aios.codec.cid import format_cid
from p2p_aios.codec.limits import Size
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.documents import FileMalformed
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.pump.network_store import OBJECTS, read_objects
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.credentials import ClientAccess
from p2p_aios.sdk.storage.node_store import NodeStore, find_key
from p2p_aios.sdk.transport import Transport
from p2p_aios.storage.objects.decoding import read_label, read_map
from p2p_aios.storage.objects.keys import OwnerKeys
from p2p_aios.storage.objects.transfer import fetch_map
from p2p_aios.system.children import ask_child, python_command
from p2p_aios.system.memory_file import open_memory_file
from p2p_aios.system.support import require_linux
from p2p_aios.tables.dataset import MANIFEST, DataText, DataTexts
from p2p_aios.tables.formats import zip_format
from p2p_aios.tables.options import DEFAULT_OPTIONS, TableOptions
from p2p_aios.types.fairness import columns_of
from p2p_aios.types.sites import DEFAULT_TABLE
from p2p_aios.units import Cid, Hash

if TYPE_CHECKING:
    from compute.features.document import FeaturesDocument

READER: Final = "compute.contributor.data.dataset_reader"
SHOWN_CHARS_MAX: Final = 300
WordText = Annotated[str, Size(0, 1 << 16)]

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class DataOrigin:
    """Where the rows of a contributor are."""

    place: Path | Cid
    """A file, a folder of images, that of a dataset, or a dataset on the storage network."""
    use: TableUse
    """For a table."""
    node: str
    """URL of the node that fetches a dataset from the storage network."""
    token: str | None = field(default=None, repr=False)
    """Bearer token of this node."""
    bytes_max: int = field(default_factory=default_limit)
    """Memory that the rows of a dataset may need."""
    reading: TableOptions = DEFAULT_OPTIONS
    """For a table in a file."""
    ca_file: Path | None = None
    """As for `Client`."""
    name: str = DEFAULT_TABLE
    """By which tasks and studies choose it."""

    def unmapped(self) -> "DataOrigin":
        """Its privacy account is found by the rows as they are stored, whatever the mapping is."""
        own = self.use.mapping.own
        label, *left_out = own(self.use.label, *self.use.left_out)
        use = replace(self.use, label=label, left_out=tuple(left_out), mapping=NO_MAPPING)
        reading = replace(self.reading, text=own(*self.reading.text))
        return replace(self, use=use, reading=reading)


@dataclass(frozen=True, slots=True)
class OpenedObject:
    """An object on the storage network, and the key that opens it alone."""

    cid: Cid
    key: Hash = field(repr=False)


@dataclass(frozen=True, slots=True)
class OpenedChunk:
    chunk: Cid
    """Name in the manifest of the dataset."""
    object: OpenedObject


@dataclass(frozen=True, slots=True)
class ReadingOrder:
    """Where a dataset is: in a folder, in an object, or its chunks in objects of their own."""

    use: TableUse
    folder: WordText = ""
    stored: OpenedObject | None = None
    chunks: Annotated[tuple[OpenedChunk, ...], Size(0, 1 << 24)] = ()
    node: WordText = ""
    """URL of the node that fetches objects."""
    token: WordText | None = field(default=None, repr=False)
    """Bearer token of this node."""
    bytes_max: int = field(default_factory=default_limit)
    features: FeaturesUse | None = None
    """None: the numbers are taken as they are."""
    is_parsed: bool = True
    """False: only the manifest is read."""
    ca_file: WordText | None = None
    is_spelled: bool = False
    """True: the file is a pipe, which gets the cells as text from `cell_parser`."""


@dataclass(frozen=True, slots=True)
class RowsForm:
    """What the reader has written."""

    rows: int
    features: DataTexts
    """Columns that are features, or may become some."""
    label: DataText
    """The owner's, as the table spells it."""
    counts: AppliedCounts | None = None
    first_chunks: Annotated[tuple[Cid, ...], Size(0, NAMING_CHUNKS_MAX)] = ()


def find_table[T](tables: Mapping[str, T], name: str) -> T:
    """name: empty for the first. Raises Invalid(`table_not_offered`)."""
    if name and name not in tables:
        raise Invalid("table_not_offered", f"the site offers no table {name!r}")
    return tables[name or next(iter(tables))]


async def order_reading(origin: DataOrigin, reader: KeyPair) -> ReadingOrder:
    """For a dataset, with the keys that open it. Raises as `find_key` and `open_chunks`."""
    if has_images(origin.place):
        why = "a folder of images serves only studies; give --allow-study, and no --kinds train"
        raise Invalid("data_malformed", why)
    require_linux("training from a dataset", "give --data a file, such as CSV or Parquet")
    place = origin.place
    ca_file = None if origin.ca_file is None else str(origin.ca_file.absolute())
    order = ReadingOrder(
        origin.use,
        node=origin.node,
        token=origin.token,
        bytes_max=origin.bytes_max,
        ca_file=ca_file,
    )
    if not isinstance(place, Path):
        return replace(order, stored=await _open_stored(place, origin, reader))
    chunks = await open_chunks(place, origin, reader) if (place / OBJECTS).exists() else ()
    return replace(order, folder=str(place.absolute()), chunks=chunks)


async def describe_dataset(order: ReadingOrder, reader: KeyPair) -> RowsForm:
    """Raises as `dataset_reader.read_dataset`."""
    with open_memory_file() as file:
        return await run_reader(replace(order, is_parsed=False), reader, file)


async def read_plain(order: ReadingOrder, reader: KeyPair) -> LocalData:
    """Raises as `dataset_reader.read_dataset`."""
    with open_memory_file() as file:
        form = await run_reader(order, reader, file)
        written = map_rows(file, form.rows, len(form.features))
    data = await trio.to_thread.run_sync(_checked, written)
    tell_features(data, form.features)
    return data


async def read_with_features(
    order: ReadingOrder,
    reader: KeyPair,
    document: "FeaturesDocument",
    columns: Sequence[str],
    is_protected: bool,
    is_strict: bool,
) -> tuple[LocalData, AppliedCounts]:
    """Raises as `dataset_reader.read_dataset`."""
    from compute.features.api import encode_features, inputs_of
    from compute.features.document import NumberLabel

    width = document.width + len(columns_of(document.fairness))
    use = FeaturesUse(
        encode_features(document), width, tuple(columns), is_protected, is_strict=is_strict
    )
    if base := inputs_of(document).base:
        from compute.pretrained.api import find_base

        use = replace(use, base=str(find_base(base).path))
    with open_memory_file() as file:
        form = await run_reader(replace(order, features=use), reader, file)
        written = map_rows(file, form.rows, use.width)
    assert form.counts is not None
    x, y = written.x[: form.counts.kept], written.y[: form.counts.kept]
    counts = replace(form.counts, notes=tuple(shorten_names([note]) for note in form.counts.notes))
    if isinstance(document.label, NumberLabel):
        y = y.view(np.float64).astype(np.float32)
    if document.fairness is None:
        return LocalData(x, y), counts
    return LocalData(x[:, : document.width], y, x[:, document.width :].astype(np.int64)), counts


def has_images(place: Path | Cid) -> TypeGuard[Path]:
    """Whether it is a folder of images, which only studies read."""
    if not isinstance(place, Path) or not place.is_dir() or (place / MANIFEST).exists():
        return False
    return is_image_folder(place)


def is_arrays(path: Path) -> bool:
    """Whether it is an .npz file, and none for the reader of tables."""
    if path.suffix.lower() in (".npz", ".npy") or not path.is_file():
        return True
    try:
        with zipfile.ZipFile(path) as archive:
            return zip_format(archive.namelist()) == "npz"
    except zipfile.BadZipFile, OSError, RuntimeError, ValueError:
        return False


def _checked(written: LocalData) -> LocalData:
    """Somebody else's data was parsed into these arrays. Raises Invalid(`data_malformed`)."""
    try:
        return checked_data(written.x, written.y)
    except FileMalformed as fault:
        raise Invalid("data_malformed", f"this dataset cannot be used: {fault}") from None


def tell_features(data: LocalData, features: Sequence[str]) -> None:
    """Log what a task without features gets."""
    log.info("tasks without features get the columns %s", shorten_names(features))
    if unscaled := find_unscaled(data, features):
        log.warning(
            "large values make the training of tasks without features fail: scale these columns "
            "to about -1…1, or leave them out with --leave-out: %s",
            shorten_names(unscaled),
        )


def shorten_names(names: Sequence[str]) -> str:
    shown = (name if name.isprintable() else repr(name) for name in names)
    return shorten(", ".join(shown), SHOWN_CHARS_MAX)


async def _open_stored(cid: Cid, origin: DataOrigin, reader: KeyPair) -> OpenedObject:
    async with Client(origin.node, origin.token, signer=reader, ca_file=origin.ca_file) as client:
        map_ = await fetch_map(NodeStore(client), cid)
        return OpenedObject(cid, Hash(await find_key(client, cid, map_, reader)))


async def open_chunks(folder: Path, origin: DataOrigin, owner: KeyPair) -> tuple[OpenedChunk, ...]:
    """Keys of the chunks that `aios pump in --network` has stored with the key of `owner`.

    Raises Invalid(`object_locked`), Unavailable(`object_unavailable`).
    """
    keys, found = OwnerKeys(owner), []
    async with Client(origin.node, origin.token, signer=owner, ca_file=origin.ca_file) as client:
        for chunk, cid in read_objects(folder / OBJECTS).items():
            data = await NodeStore(client).get(cid)
            if data is None:
                raise Unavailable("object_unavailable", f"nobody has {format_cid(cid)}")
            key = read_label(keys, read_map(data).label).key
            found.append(OpenedChunk(chunk, OpenedObject(cid, key)))
    return tuple(found)


async def run_reader(order: ReadingOrder, reader: KeyPair, file: int) -> RowsForm:
    """Run the child that writes the rows to this file.

    It must not have the account's key. So this process signs in, and passes on a fresh token.
    """
    if order.token is None and (order.stored is not None or order.chunks):
        access = ClientAccess(reader, ca_file=order.ca_file)
        async with aclosing(Transport(order.node, access=access)) as node:
            order = replace(order, token=await node.socket_token())
    answer = await ask_child(python_command(READER, file), schema.to_json(order), files=(file,))
    if answer is None:
        raise Unavailable("data_unreadable", "the process that reads the dataset was ended")
    return schema.from_json(RowsForm, answer["form"])
