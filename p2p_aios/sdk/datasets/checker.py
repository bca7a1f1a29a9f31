"""`python -m p2p_aios.sdk.datasets.checker < ORDER`: checks a data card for a validator.

The data comes from strangers. So this is a process of its own, with limited memory and without any
key of the node. If processor time or memory is scarce, the node goes first. It fetches and decrypts
the files, but another process parses them, in a sandbox (`provenance.counting`). Rows are kept in
memory only. It prints its finding, or an error, as JSON.
"""

import json
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

import trio

from p2p_aios.codec import schema
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import AiosError, Corrupt, Invalid, Unavailable
from p2p_aios.ledger.datasets.queries import GetDataset, get_dataset
from p2p_aios.provenance.card import DataCard
from p2p_aios.provenance.commitment import content_digest
from p2p_aios.provenance.croissant import read_cards
from p2p_aios.provenance.order import CardReading, CheckingOrder
from p2p_aios.provenance.recount import compare_cards
from p2p_aios.pump.packed import ReadChunk, open_packed
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.datasets.documents import read_document
from p2p_aios.sdk.storage.node_store import NodeStore
from p2p_aios.storage.objects.keys import commitment_of
from p2p_aios.storage.objects.transfer import fetch_map, open_object
from p2p_aios.system.refusal import tell_refusal
from p2p_aios.system.sandbox.inside import ProcessLimits, limit_process
from p2p_aios.tables.dataset import Dataset
from p2p_aios.types.cardchecks import CardFinding
from p2p_aios.units import ZERO_HASH, Cid, Hash

LIMITS: Final = ProcessLimits(memory_bytes=8 << 30, processor_s=300)
"""A few small files of a stranger could otherwise fill the memory of the node."""
OTHER_DATA: Final = CardReading(CardFinding.OTHER_DATA, ZERO_HASH)


class ReadingTrail:
    """Reads chunks, and remembers a digest of each.

    Each digest begins with a seed that nobody knew before. So only those who have read every chunk
    can calculate the trail, and a validator cannot guess what the others will find.
    """

    def __init__(self, read: ReadChunk, seed: Hash) -> None:
        self._read = read
        self._seed = seed
        self._digests: dict[Cid, Hash] = {}

    async def read(self, chunk: Cid) -> bytes:
        data = await self._read(chunk)
        self._digests[chunk] = sha256(self._seed + data)
        return data

    async def finish(self, dataset: Dataset) -> Hash:
        """The trail over all chunks. Reads those that nobody has read yet."""
        chunks = [chunk.cid for table in dataset.tables for chunk in table.chunks]
        for chunk in chunks:
            if chunk not in self._digests:
                await self.read(chunk)
        return sha256(b"".join(self._digests[chunk] for chunk in chunks))


class _OwnNodeStore(NodeStore):
    """A refusal by the validator's node, as of its token, is no finding about the data."""

    async def get(self, cid: Cid) -> bytes | None:
        with _blaming_node():
            return await super().get(cid)

    async def get_into(self, cid: Cid, room: memoryview) -> memoryview | None:
        with _blaming_node():
            return await super().get_into(cid, room)


@contextmanager
def _blaming_node() -> Iterator[None]:
    try:
        yield
    except (Invalid, Corrupt) as fault:
        raise Unavailable(fault.code, fault.message) from None


async def check_card(order: CheckingOrder) -> CardReading:
    """Count the rows again.

    Raises as `compare_cards`, and Unavailable if the file cannot be read now.
    """
    async with Client(order.node, order.token) as client:
        record = await client.read(get_dataset, GetDataset(order.dataset))
        published = read_cards(await read_document(client, record))
        store = _OwnNodeStore(client)
        try:
            stored = await open_object(store, await fetch_map(store, order.file), order.key)
            dataset, read = await open_packed(stored)
            if commitment_of(order.salt, content_digest(dataset)) != record.content:
                return OTHER_DATA
            return await _count(dataset, published, ReadingTrail(read, order.seed))
        except Invalid, Corrupt:
            return OTHER_DATA


async def _count(
    dataset: Dataset, published: tuple[DataCard, ...], trail: ReadingTrail
) -> CardReading:
    finding = await compare_cards(dataset, published, trail.read)
    if finding is CardFinding.OTHER_DATA:
        return OTHER_DATA
    # The parser may have ended before the last chunk.
    return CardReading(finding, await trail.finish(dataset))


def main() -> None:
    limit_process(LIMITS)
    try:
        order = schema.from_json(CheckingOrder, json.load(sys.stdin))
        answer = schema.to_json(trio.run(check_card, order))
    except (AiosError, OSError) as error:
        answer = {"refusal": tell_refusal(error)}
    print(json.dumps(answer), flush=True)


if __name__ == "__main__":
    main()
