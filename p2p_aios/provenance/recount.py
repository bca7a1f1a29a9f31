"""Compares published data cards with the rows, which a sandbox counts (`provenance.counting`)."""

import json
from typing import Final

from p2p_aios.codec import schema
from p2p_aios.provenance.card import DataCard
from p2p_aios.provenance.counting import CountingOrder
from p2p_aios.pump.packed import ReadChunk
from p2p_aios.system.sandbox.outside import SendPiece, ask_sandboxed
from p2p_aios.tables.dataset import Dataset
from p2p_aios.types.cardchecks import CardFinding

COUNTER: Final = "p2p_aios.provenance.counting"


async def compare_cards(
    dataset: Dataset, published: tuple[DataCard, ...], read: ReadChunk
) -> CardFinding:
    """Read the chunks, and say whether the cards are right. If they are, all chunks were read.

    Raises as `read` and `ask_sandboxed`.
    """

    async def feed(send: SendPiece) -> None:
        await send(json.dumps(schema.to_json(CountingOrder(dataset.tables, published))).encode())
        for table in dataset.tables:
            for chunk in table.chunks:
                await send(await read(chunk.cid))

    return schema.from_json(CardFinding, await ask_sandboxed(COUNTER, feed=feed))
