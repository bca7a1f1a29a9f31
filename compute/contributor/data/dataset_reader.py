"""`python -m compute.contributor.data.dataset_reader FILE < ORDER`: reads a dataset.

A granted dataset comes from somebody else. So this process has no key of the contributor, but only
that of the dataset. It fetches and decrypts the files, and `compute.contributor.data.row_parser`
parses them in a sandbox.

FILE is the descriptor of a file in memory, which gets the rows
(`compute.contributor.data.row_memory`). As JSON, this program prints their form, or an error.
"""

import json
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import trio

from compute.contributor.data.origin import OpenedChunk, OpenedObject, ReadingOrder, RowsForm
from compute.contributor.data.row_memory import reserve
from compute.contributor.data.row_parser import ParsingOrder
from compute.contributor.data.tables import (
    AppliedCounts,
    choose_features,
    choose_table,
    first_chunks,
    list_usable,
    map_manifest,
    spell_as,
)
from p2p_aios.codec import schema
from p2p_aios.errors import AiosError, Invalid
from p2p_aios.pump.chunk_store import FolderStore
from p2p_aios.pump.packed import FILE_BYTES_MAX, ReadChunk, checked_chunk, open_packed
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.storage.node_store import NodeStore
from p2p_aios.storage.objects.transfer import StoredObject, fetch_map, open_object
from p2p_aios.system.refusal import tell_refusal
from p2p_aios.system.sandbox.outside import SendPiece, ask_sandboxed
from p2p_aios.tables.dataset import CHUNKS, Dataset, read_manifest
from p2p_aios.units import Cid

PARSER: Final = "compute.contributor.data.row_parser"
CELL_PARSER: Final = "compute.contributor.data.cell_parser"


async def read_dataset(order: ReadingOrder, file: int) -> RowsForm:
    """Write the rows into this file in memory.

    Raises Invalid: `data_malformed`, `data_too_large`; and as `read_manifest`, `open_object` and
    `ask_sandboxed`.
    """
    if order.stored is None and not order.chunks:
        folder = Path(order.folder)
        chunk_store = FolderStore(folder / CHUNKS)

        async def read(chunk: Cid) -> bytes:
            return await trio.Path(chunk_store.fetch(chunk)).read_bytes()

        return await _parse(order, read_manifest(folder), read, file)
    async with Client(order.node, order.token, ca_file=order.ca_file) as client:
        store = NodeStore(client)
        if order.stored is not None:
            dataset, fetch = await open_packed(await _open(store, order.stored))
        else:
            dataset, fetch = read_manifest(Path(order.folder)), _reader_of(store, order.chunks)
        return await _parse(order, dataset, fetch, file)


async def _parse(order: ReadingOrder, dataset: Dataset, read: ReadChunk, file: int) -> RowsForm:
    table = map_manifest(choose_table(dataset, order.use.table), order.use.mapping)
    use = spell_as(table, order.use)
    if not order.is_parsed:
        usable = tuple(list_usable(table, use))
        return RowsForm(table.rows, usable, use.label, first_chunks=first_chunks(table))
    applied = order.features

    async def feed(send: SendPiece) -> None:
        await send(json.dumps(schema.to_json(ParsingOrder(table, use, applied))).encode())
        for chunk in table.chunks:
            await send(await read(chunk.cid))

    if order.is_spelled:
        await ask_sandboxed(CELL_PARSER, file, feed=feed, files=(file,))
        return RowsForm(table.rows, (), use.label)
    features = choose_features(table, use) if applied is None else ()
    width = len(features) if applied is None else applied.width
    reserve(file, table.rows, width, order.bytes_max)
    arguments = (file, table.rows, width, int(applied is not None), applied.base if applied else "")
    answer = await ask_sandboxed(PARSER, *arguments, feed=feed, files=(file,))
    counts = None if applied is None else schema.from_json(AppliedCounts, answer)
    return RowsForm(table.rows, tuple(features), use.label, counts)


def _reader_of(store: NodeStore, chunks: Sequence[OpenedChunk]) -> ReadChunk:
    """Reads chunks that are objects of their own."""
    objects = {each.chunk: each.object for each in chunks}

    async def read(chunk: Cid) -> bytes:
        if chunk not in objects:
            raise Invalid("chunk_missing", "the dataset does not say where a chunk is")
        stored = await _open(store, objects[chunk])
        return checked_chunk(chunk, await stored.read(0, FILE_BYTES_MAX))

    return read


async def _open(store: NodeStore, opened: OpenedObject) -> StoredObject:
    return await open_object(store, await fetch_map(store, opened.cid), opened.key)


def main(file: int) -> None:
    try:
        order = schema.from_json(ReadingOrder, json.load(sys.stdin))
        answer = {"form": schema.to_json(trio.run(read_dataset, order, file))}
    except (AiosError, OSError) as error:
        answer = {"refusal": tell_refusal(error)}
    print(json.dumps(answer), flush=True)


if __name__ == "__main__":
    main(int(sys.argv[1]))
