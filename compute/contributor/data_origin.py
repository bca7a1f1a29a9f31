"""Loads what `aios worker join --data` names: a file, or a dataset in a folder or object."""

import json
import logging
import os
import zipfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from textwrap import shorten
from typing import Annotated, Final

import trio

from compute.contributor.local_data import LocalData, checked_data, load_local_data
from compute.contributor.row_memory import default_limit, map_rows
from compute.contributor.tables import TableUse, find_unscaled
from p2p_aios.codec import schema
from p2p_aios.codec.cid import format_cid
from p2p_aios.codec.limits import Size
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.documents import FileMalformed
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.pump.dataset import DataText, DataTexts
from p2p_aios.pump.network_shelf import OBJECTS, read_objects
from p2p_aios.sdk.client import Client
from p2p_aios.storage.objects.access import find_key
from p2p_aios.storage.objects.decoding import read_label, read_map
from p2p_aios.storage.objects.keys import OwnerKeys
from p2p_aios.storage.objects.node_store import NodeStore
from p2p_aios.storage.objects.transfer import fetch_map
from p2p_aios.system.children import public_environment, python_command
from p2p_aios.system.refusal import read_refusal
from p2p_aios.system.threads import ONE_THREAD
from p2p_aios.tables.formats import zip_format
from p2p_aios.tables.options import DEFAULT_OPTIONS, TableOptions
from p2p_aios.units import Cid, Hash

READER: Final = "compute.contributor.dataset_reader"
SHOWN_CHARS_MAX: Final = 300
WordText = Annotated[str, Size(0, 1 << 16)]

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class DataOrigin:
    """Where the rows of a contributor are."""

    place: Path | Cid
    """A file, the folder of a dataset, or such a folder on the storage network."""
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
    file: Annotated[bytes, Size(0, 1 << 16)] = b""
    """Name of a file with a table, instead of a dataset."""
    reading: TableOptions = DEFAULT_OPTIONS


@dataclass(frozen=True, slots=True)
class RowsForm:
    """What the reader has written."""

    rows: int
    features: Annotated[tuple[DataText, ...], Size(1, 1 << 16)]
    """Name of each column of `LocalData.x`."""
    notes: DataTexts = ()
    """What the reader of a file has assumed."""


async def load_data(origin: DataOrigin, reader: KeyPair) -> LocalData:
    """The rows. Those of a dataset are never written to a disk.

    reader: key of the contributor. It opens its own datasets, and those that were granted to it.

    Raises as `load_local_data`, `find_key`, and `dataset_reader.read_dataset`.
    """
    place = origin.place
    if isinstance(place, Path) and not place.is_dir() and not _is_table(place):
        return await trio.to_thread.run_sync(load_local_data, place)
    order = ReadingOrder(
        origin.use, node=origin.node, token=origin.token, bytes_max=origin.bytes_max
    )
    if not isinstance(place, Path):
        order = replace(order, stored=await _open_stored(place, origin, reader))
    elif not place.is_dir():
        order = replace(order, file=os.fsencode(place), reading=origin.reading)
    else:
        chunks = await open_chunks(place, origin, reader) if (place / OBJECTS).exists() else ()
        order = replace(order, folder=str(place.absolute()), chunks=chunks)
    with _file_in_memory() as file:
        form = await _read(order, file)
        return await trio.to_thread.run_sync(_take, file, form)


def _is_table(path: Path) -> bool:
    """Whether it is a file for the reader of tables. An .npz file needs no other process."""
    if path.suffix.lower() in (".npz", ".npy") or not path.is_file():
        return False
    try:
        with zipfile.ZipFile(path) as archive:
            return zip_format(archive.namelist()) != "npz"
    except (zipfile.BadZipFile, OSError, RuntimeError, ValueError):
        return True


def _take(file: int, form: RowsForm) -> LocalData:
    """Somebody else's data was parsed into this file. Raises Invalid(`data_malformed`)."""
    try:
        written = map_rows(file, form.rows, len(form.features))
        data = checked_data(written.x, written.y)
    except FileMalformed as fault:
        raise Invalid("data_malformed", f"this dataset cannot be used: {fault}") from None
    for note in form.notes:
        log.warning("%s", note)
    log.info("the features are %s", _shorten(form.features))
    if unscaled := find_unscaled(data, form.features):
        log.warning(
            "large values make training fail: scale these columns to about -1…1, or leave them "
            "out with --leave-out: %s",
            _shorten(unscaled),
        )
    return data


def _shorten(names: Sequence[str]) -> str:
    shown = (name if name.isprintable() else repr(name) for name in names)
    return shorten(", ".join(shown), SHOWN_CHARS_MAX)


async def _open_stored(cid: Cid, origin: DataOrigin, reader: KeyPair) -> OpenedObject:
    async with Client(origin.node, origin.token) as client:
        map_ = await fetch_map(NodeStore(client), cid)
        return OpenedObject(cid, Hash(await find_key(client, cid, map_, reader)))


async def open_chunks(folder: Path, origin: DataOrigin, owner: KeyPair) -> tuple[OpenedChunk, ...]:
    """Keys of the chunks that `aios pump in --network` has stored with the key of `owner`.

    Raises Invalid(`object_locked`), Unavailable(`object_unavailable`).
    """
    keys, found = OwnerKeys(owner), []
    async with Client(origin.node, origin.token) as client:
        for chunk, cid in read_objects(folder / OBJECTS).items():
            data = await NodeStore(client).get(cid)
            if data is None:
                raise Unavailable("object_unavailable", f"nobody has {format_cid(cid)}")
            key = read_label(keys, read_map(data).label).key
            found.append(OpenedChunk(chunk, OpenedObject(cid, key)))
    return tuple(found)


async def _read(order: ReadingOrder, file: int) -> RowsForm:
    """Run the reader, which writes the rows to this file."""
    ended = await trio.run_process(
        python_command(READER, file),
        stdin=json.dumps(schema.to_json(order)).encode(),
        capture_stdout=True,
        check=False,
        pass_fds=(file,),
        env=public_environment() | ONE_THREAD,
    )
    if ended.returncode != 0:
        raise Unavailable("data_unreadable", "the process that reads the dataset was ended")
    answer = json.loads(ended.stdout)
    if "refusal" in answer:
        raise read_refusal(answer["refusal"])
    return schema.from_json(RowsForm, answer["form"])


@contextmanager
def _file_in_memory() -> Iterator[int]:
    """Descriptor of a file without a name. It disappears with its last reader."""
    descriptor = os.memfd_create("rows")
    try:
        yield descriptor
    finally:
        os.close(descriptor)
